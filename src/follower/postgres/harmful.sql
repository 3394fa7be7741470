WITH RECURSIVE tree(pubname, id, relkind, relpersistence, relreplident) AS (
  SELECT p.pubname, c.oid, c.relkind, c.relpersistence, c.relreplident
  FROM pg_publication p JOIN pg_publication_rel r ON r.prpubid = p.oid, LATERAL (SELECT * FROM pg_class WHERE oid = r.prrelid OFFSET 0) c
  WHERE p.pubname = ANY ($1) AND (p.pubupdate OR p.pubdelete)
  UNION ALL
  SELECT tree.pubname, c.oid, c.relkind, c.relpersistence, c.relreplident
  FROM tree, LATERAL (SELECT inhrelid FROM pg_inherits WHERE inhparent = tree.id OFFSET 0) i,
    LATERAL (SELECT * FROM pg_class WHERE oid = i.inhrelid OFFSET 0) c
  WHERE tree.relkind = 'p'
)
SELECT pubname FROM tree WHERE relkind = 'r' AND relpersistence = 'p' AND CASE relreplident
  WHEN 'f' THEN EXISTS (SELECT FROM pg_attribute WHERE attrelid = id AND attgenerated = 'v' AND NOT attisdropped OFFSET 0)
  ELSE NOT EXISTS (
    SELECT FROM pg_index WHERE indrelid = id AND indisvalid AND indimmediate
      AND CASE relreplident WHEN 'd' THEN indisprimary WHEN 'i' THEN indisreplident END
    OFFSET 0
  )
END
