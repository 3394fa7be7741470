WITH RECURSIVE
  target AS (SELECT * FROM pg_class WHERE oid = to_regclass($1)),
  -- The table with its partitions, or with the tables that inherit from it.
  tree(id, attachment) AS (
    SELECT oid, '' FROM target
    UNION
    SELECT i.inhrelid, i.xmin::text
    FROM tree, LATERAL (SELECT xmin, inhrelid FROM pg_inherits WHERE inhparent = tree.id AND NOT inhdetachpending OFFSET 0) i
  ),
  relatives AS (
    SELECT tree.*, c.*, format('%I.%I', (SELECT nspname FROM pg_namespace WHERE oid = c.relnamespace), c.relname) AS name,
      tree.id = target.oid OR target.relkind = 'p' AS is_followed
    FROM target, tree, LATERAL (
      SELECT relname, relnamespace, relkind, relpersistence, relreplident, relfilenode FROM pg_class WHERE oid = tree.id OFFSET 0
    ) c
  ),
  key AS (
    SELECT *, (indkey::int2[])[0:indnkeyatts - 1] AS numbers FROM pg_index
    WHERE indrelid = to_regclass($1) AND (indisprimary OR indisreplident) AND indisvalid
    ORDER BY indisprimary DESC LIMIT 1
  ),
  -- The columns by which the log names a changed row. Their numbers differ between partitions.
  identities AS (
    SELECT m.name, m.relkind, a.* FROM relatives m
    LEFT JOIN LATERAL (
      SELECT (indkey::int2[])[0:indnkeyatts - 1] AS numbers FROM pg_index
      WHERE indrelid = m.id AND indisvalid AND indimmediate
        AND CASE m.relreplident WHEN 'd' THEN indisprimary WHEN 'i' THEN indisreplident END
      LIMIT 1
    ) i ON true,
    LATERAL (
      SELECT coalesce(array_agg(attname), '{}') AS columns, bool_or(attgenerated = 'v') AS has_virtual FROM pg_attribute
      WHERE attrelid = m.id AND attnum > 0 AND NOT attisdropped AND (m.relreplident = 'f' OR attnum = ANY (i.numbers))
    ) a
    WHERE m.is_followed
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
  -- All types within a column, also through composite types and ranges.
  parts(number, type) AS (
    SELECT number, type FROM bases
    UNION
    SELECT number, part.type FROM parts, LATERAL (SELECT * FROM pg_type WHERE oid = parts.type OFFSET 0) t, LATERAL (
      SELECT t.typbasetype
      UNION ALL SELECT t.typelem
      UNION ALL SELECT atttypid FROM pg_attribute WHERE attrelid = t.typrelid AND attnum > 0
      UNION ALL SELECT rngsubtype FROM pg_range WHERE t.typtype IN ('r', 'm') AND t.oid IN (rngtypid, rngmultitypid)
    ) part(type)
    WHERE part.type <> 0
  ),
  publication AS (
    SELECT p.*, p.xmin AS version, r.oid AS entry FROM target c, pg_publication p JOIN pg_publication_rel r ON r.prpubid = p.oid
    WHERE p.pubname = $2 AND r.prrelid = c.oid AND r.prqual IS NULL AND r.prattrs IS NULL
      AND p.pubinsert AND p.pubupdate AND p.pubdelete AND p.pubtruncate AND (p.pubviaroot OR c.relkind <> 'p')
  )
SELECT json_build_object(
  'id', c.oid::int8,
  'name', (SELECT name FROM relatives WHERE id = c.oid),
  'kind', c.relkind,
  'file', c.relfilenode::int8,
  'partitions', (SELECT md5(string_agg(id || ':' || relfilenode, ',' ORDER BY id)) FROM relatives WHERE is_followed AND id <> c.oid),
  'attachments', (SELECT md5(string_agg(attachment, ',' ORDER BY id)) FROM relatives WHERE is_followed),
  'children', ARRAY(SELECT DISTINCT name FROM relatives WHERE NOT is_followed AND relpersistence <> 't' ORDER BY name),
  'key', coalesce((SELECT to_json(numbers) FROM key), '[]'),
  -- Under a full identity, statements go on while the key is dropped. A constraint outlasts a REINDEX CONCURRENTLY, and an index does not.
  'key_id', (
    SELECT coalesce((SELECT oid FROM pg_constraint WHERE conrelid = c.oid AND conindid = indexrelid AND contype = 'p'), indexrelid)::int8
    FROM key WHERE EXISTS (SELECT FROM relatives WHERE is_followed AND relreplident = 'f')
  ),
  'is_key_primary', coalesce((SELECT indisprimary FROM key), false),
  'is_key_deferrable', coalesce((SELECT NOT indimmediate FROM key), false),
  'unlogged_part', (SELECT min(name) FROM relatives WHERE is_followed AND relpersistence <> 'p' AND (relkind = 'r' OR id = c.oid)),
  'part_without_key', (
    SELECT min(name) FROM identities
    WHERE NOT columns @> ARRAY(SELECT attname FROM key, pg_attribute WHERE attrelid = c.oid AND attnum = ANY (numbers))
  ),
  'part_with_virtual_identity', (SELECT min(name) FROM identities WHERE has_virtual AND relkind = 'r'),
  'may_publish', pg_has_role(c.relowner, 'USAGE') AND has_database_privilege(current_database(), 'CREATE'),
  'has_row_security', row_security_active(c.oid),
  'can_publish_generated', current_setting('server_version_num')::int >= 180000,
  -- A mend that loses no change names the earlier version in a comment, which it writes in the same transaction.
  'publication', (
    SELECT concat_ws(':', p.oid, coalesce((
      SELECT substring(description FROM '^Continues version ([0-9]+)$') FROM pg_description
      WHERE objoid = p.oid AND classoid = 'pg_publication'::regclass AND xmin = p.version
    ), p.version::text), p.entry) FROM publication p
  ),
  'publication_lacks_generated', EXISTS (SELECT FROM publication p WHERE to_jsonb(p) ->> 'pubgencols' = 'n'),
  'alterable_types', ARRAY(
    SELECT DISTINCT type::int8 FROM parts WHERE (SELECT typtype FROM pg_type WHERE oid = parts.type) IN ('c', 'e') ORDER BY 1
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
      'definition', (
        SELECT md5(string_agg(line, ',' ORDER BY line)) FROM parts, LATERAL (
          SELECT oid || ':' || xmin FROM pg_enum WHERE enumtypid = parts.type
          UNION ALL SELECT concat_ws(':', attrelid, attnum, attisdropped) FROM pg_attribute
          WHERE attrelid = (SELECT typrelid FROM pg_type WHERE oid = parts.type) AND attnum > 0
        ) lines(line)
        WHERE parts.number = a.attnum
      ),
      'operator_schema', (
        SELECT n.nspname FROM key
        JOIN pg_opclass class ON class.oid = key.indclass[array_position(key.numbers, a.attnum) - 1]
        JOIN pg_am method ON method.oid = class.opcmethod AND method.amname = 'btree'
        JOIN pg_amop ON (amopfamily, amoplefttype, amoprighttype, amopstrategy) = (opcfamily, opcintype, opcintype, 3)
        JOIN pg_operator operator ON operator.oid = amopopr
        JOIN pg_namespace n ON n.oid = operator.oprnamespace AND n.nspname <> 'pg_catalog'
        WHERE a.attnum = ANY (key.numbers)
      ),
      'comparison_type', (
        SELECT format_type(oid, NULL) FROM pg_type
        WHERE oid = b.type AND NOT b.is_array AND (typtype = 'c' OR typtype = 'e' AND oid <> a.atttypid)
      ),
      'collation', a.attcollation::int8,
      'version', a.xmin::text,
      'is_generated', a.attgenerated <> '',
      'is_virtual', a.attgenerated = 'v',
      'is_readable', coalesce(has_column_privilege(c.oid, a.attnum, 'SELECT'), false)
    ) ORDER BY a.attnum)
    FROM bases b JOIN pg_attribute a ON a.attrelid = c.oid AND a.attnum = b.number
  ), '[]')
)
FROM target c
