-- Internal. Computes the limits of the first scan of an ordered queue. The other helpers receive the result as p_plan.
--
-- There are three kinds of claim:
-- * A regular batch takes any number of rows per key.
-- * A batch that spreads over keys takes at most max_key_rows per key. A relay sets that below batch_size if its sink sends the
--   events of one key slowly. The claim then parks the backlog of busy keys if that backlog hides other keys, or is slow.
-- * A claim of jobs takes one row per key, and none for a key with a running job.
create or replace function {schema}.outbox_claim_plan_v1(
    inout is_jobs boolean,
    inout batch_size int,          -- The scan limits derive from this size, even if max_rows is lower.
    inout max_rows int,
    inout max_key_rows int,
    inout max_bytes bigint,
    p_turn text, p_unclaimable_rows bigint,
    out spreads boolean,
    out turn text,                 -- The kind of row that gets the first half of the batch: due, follower or ready.
    out retries_go_first boolean,  -- Whether the retries beyond the window of due rows go before that window.
    out window_rows int,
    out max_window_rows int,
    out min_claimable int,         -- The window grows if the scan finds fewer claimable rows than this.
    out max_parked int,            -- The maximum number of rows to park.
    out max_block_age int,         -- A block gets a new number once this many numbers were assigned after its own.
    out total_followers int,       -- The maximum number of followers to read for all keys together.
    out key_followers int,         -- The same for one key.
    out max_key_followers int,     -- The value of key_followers once the window has grown.
    out may_defer_followers boolean,
    out fast_window_rows int)
  language plpgsql immutable
as $outbox$
begin
  spreads := not is_jobs and max_key_rows < batch_size;
  retries_go_first := p_turn = 'retry';
  turn := case when retries_go_first then 'due' else p_turn end;
  -- A quarter of the batch is enough. With half, a key that owns every second row would keep making the window grow, and
  -- rows that cannot be parked yet would pile up in it.
  min_claimable := (max_rows + 3) / 4;

  if is_jobs then
    -- The scan limits must not shrink to nothing when a worker wants a single job.
    batch_size := greatest(batch_size, 16);
    window_rows := batch_size;
    max_window_rows := greatest(batch_size, 2048);
    min_claimable := greatest(min_claimable, least(max_rows, 16), 8);
    max_parked := 2 * max_window_rows;
    max_block_age := max_window_rows;
    total_followers := batch_size;
    key_followers := 1;
    max_key_followers := 1;
    may_defer_followers := false;
    return;
  end if;

  max_window_rows := greatest(least(64 * batch_size, 32000), 16 * batch_size);
  window_rows := least(batch_size + p_unclaimable_rows, max_window_rows);
  max_parked := batch_size;
  max_block_age := 16 * batch_size;
  if spreads then
    total_followers := greatest(batch_size / 2, max_rows, 1);
    key_followers := max_key_rows;
    max_key_followers := max_key_rows;
    may_defer_followers := false;
    -- Such claims are often much smaller than a batch. Read the rows in flight, and then twice as many as are wanted.
    fast_window_rows := least(window_rows - batch_size + 2 * max_rows + 16, window_rows);
  else
    -- One key with a large backlog leaves most of the batch to the others. Many keys that were unblocked together still
    -- catch up quickly.
    total_followers := greatest(batch_size / 2, 1);
    key_followers := greatest(batch_size / 16, 1);
    max_key_followers := batch_size;
    -- If a whole batch is in flight, the queue has enough work without its followers.
    may_defer_followers := turn <> 'follower' and p_unclaimable_rows >= batch_size;
    fast_window_rows := window_rows;
  end if;
end $outbox$;
