-- An interrupted build leaves an invalid index behind.
drop index concurrently if exists {schema}.{index};
