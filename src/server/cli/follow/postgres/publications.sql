WITH RECURSIVE
  publications AS (SELECT *, xmin AS version FROM pg_publication WHERE pubname = ANY ($1) AND (pubupdate OR pubdelete)),
  tree(publication, id, relkind, relpersistence, relreplident) AS (
    SELECT p.oid, c.oid, c.relkind, c.relpersistence, c.relreplident
    FROM publications p JOIN pg_publication_rel r ON r.prpubid = p.oid, LATERAL (SELECT * FROM pg_class WHERE oid = r.prrelid OFFSET 0) c
    UNION ALL
    SELECT tree.publication, c.oid, c.relkind, c.relpersistence, c.relreplident
    FROM tree, LATERAL (SELECT inhrelid FROM pg_inherits WHERE inhparent = tree.id OFFSET 0) i,
      LATERAL (SELECT * FROM pg_class WHERE oid = i.inhrelid OFFSET 0) c
    WHERE tree.relkind = 'p'
  )
SELECT coalesce(json_agg(json_build_object(
  'name', p.pubname,
  'version', p.version::text,
  'is_owned', pg_has_role(p.pubowner, 'USAGE'),
  'lacks_generated', coalesce(to_jsonb(p) ->> 'pubgencols' = 'n', false),
  -- PostgreSQL demands a replica identity of each logged table that holds rows, and no virtual column in that identity.
  'is_harmful', EXISTS (
    SELECT FROM tree WHERE publication = p.oid AND relkind = 'r' AND relpersistence = 'p' AND CASE relreplident
      WHEN 'f' THEN EXISTS (SELECT FROM pg_attribute WHERE attrelid = id AND attgenerated = 'v' AND NOT attisdropped OFFSET 0)
      ELSE NOT EXISTS (
        SELECT FROM pg_index WHERE indrelid = id AND indisvalid AND indimmediate
          AND CASE relreplident WHEN 'd' THEN indisprimary WHEN 'i' THEN indisreplident END
        OFFSET 0
      )
    END
  )
)), '[]')
FROM publications p
