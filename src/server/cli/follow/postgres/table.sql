WITH RECURSIVE
  target AS (SELECT * FROM pg_class WHERE oid = to_regclass($1)),
  tree(id) AS (
    SELECT oid FROM target
    UNION ALL
    SELECT i.inhrelid FROM tree JOIN pg_inherits i ON i.inhparent = tree.id JOIN target ON target.relkind = 'p'
  ),
  -- Each step goes from a domain to its base type, or from an array to its elements.
  steps(number, depth, type, modifier, is_array) AS (
    SELECT attnum, 0, atttypid, atttypmod, false
    FROM pg_attribute WHERE attrelid = to_regclass($1) AND attnum > 0 AND NOT attisdropped
    UNION ALL
    SELECT number, depth + 1, CASE t.typtype WHEN 'd' THEN t.typbasetype ELSE t.typelem END,
      CASE WHEN t.typtype = 'd' AND modifier = -1 THEN t.typtypmod ELSE modifier END, is_array OR t.typtype <> 'd'
    FROM steps, LATERAL (SELECT * FROM pg_type WHERE oid = steps.type OFFSET 0) t
    WHERE t.typtype = 'd' OR (t.typinput = 'array_in'::regproc AND t.typdelim = ',' AND NOT is_array)
  ),
  bases AS (SELECT DISTINCT ON (number) * FROM steps ORDER BY number, depth DESC),
  key AS (
    SELECT * FROM pg_index WHERE indrelid = to_regclass($1) AND (indisprimary OR indisreplident)
    ORDER BY indisprimary DESC LIMIT 1
  )
SELECT json_build_object(
  'id', c.oid::int8,
  'name', format('%I.%I', (SELECT nspname FROM pg_namespace WHERE oid = c.relnamespace), c.relname),
  'kind', c.relkind,
  'is_logged', c.relpersistence = 'p',
  'file', c.relfilenode::int8,
  'partitions', (
    SELECT md5(string_agg(id || ':' || (SELECT relfilenode FROM pg_class WHERE oid = id), ',' ORDER BY id)) FROM tree WHERE id <> c.oid
  ),
  'key', coalesce((SELECT to_json((indkey::int2[])[0:indnkeyatts - 1]) FROM key), '[]'),
  'is_key_deferrable', coalesce((SELECT NOT indimmediate FROM key), false),
  'is_key_logged', (
    SELECT bool_and(CASE (SELECT relreplident FROM pg_class WHERE oid = id)
      WHEN 'n' THEN false
      WHEN 'i' THEN EXISTS (SELECT FROM pg_index, key
        WHERE pg_index.indrelid = id AND pg_index.indisreplident AND pg_index.indisprimary = key.indisprimary)
      WHEN 'd' THEN EXISTS (SELECT FROM pg_index WHERE indrelid = id AND indisprimary)
      ELSE true END)
    FROM tree
  ),
  'may_publish', pg_has_role(c.relowner, 'USAGE') AND has_database_privilege(current_database(), 'CREATE'),
  'has_row_security', row_security_active(c.oid),
  'publication', (
    SELECT concat_ws(':', p.oid, p.xmin, r.oid) FROM pg_publication p JOIN pg_publication_rel r ON r.prpubid = p.oid
    WHERE p.pubname = $2 AND r.prrelid = c.oid AND r.prqual IS NULL AND r.prattrs IS NULL
      AND p.pubinsert AND p.pubupdate AND p.pubdelete AND p.pubtruncate AND (p.pubviaroot OR c.relkind <> 'p')
  ),
  'columns', coalesce((
    SELECT json_agg(json_build_object(
      'name', a.attname,
      'number', a.attnum,
      'type_id', a.atttypid::int8,
      'modifier', a.atttypmod,
      'base_type', (SELECT CASE typtype WHEN 'b' THEN typname ELSE '' END FROM pg_type WHERE oid = b.type),
      'base_modifier', b.modifier,
      'is_array', b.is_array,
      'labels', (SELECT md5(string_agg(enumlabel, ',' ORDER BY oid)) FROM pg_enum WHERE enumtypid = b.type),
      'version', a.xmin::text,
      'is_generated', a.attgenerated <> '',
      'is_readable', coalesce(has_column_privilege(c.oid, a.attnum, 'SELECT'), false)
    ) ORDER BY a.attnum)
    FROM bases b JOIN pg_attribute a ON a.attrelid = c.oid AND a.attnum = b.number
  ), '[]')
)
FROM target c
