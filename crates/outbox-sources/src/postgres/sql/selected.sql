-- Selects rows by their keys. IS TRUE prevents a join, so that the only plan uses the primary key.
seq = ANY({seqs}::bigint[]) AND ((seq, inserted_us) IN (SELECT * FROM unnest({seqs}::bigint[], {times}::bigint[]))) IS TRUE
