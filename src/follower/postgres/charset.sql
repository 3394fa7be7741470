DO $$
DECLARE
  source name := getdatabaseencoding();
  width int := pg_encoding_max_length(pg_char_to_encoding(source));
  code text;
  letters bytea;
  pairs text[] := '{}';
BEGIN
  -- The encodings of several bytes are forms of EUC, whose further planes begin with 8E or 8F.
  FOR code IN
    SELECT to_hex(byte) FROM generate_series(128, 255) byte WHERE width = 1
    UNION ALL
    SELECT plane || to_hex(first) || to_hex(last)
    FROM (SELECT '' UNION ALL SELECT '8f' UNION ALL SELECT '8e' || to_hex(byte) FROM generate_series(161, 167) byte WHERE width = 4) planes(plane),
      generate_series(161, 254) first, generate_series(161, 254) last
    WHERE width > 1
    UNION ALL
    SELECT '8e' || to_hex(byte) FROM generate_series(161, 254) byte WHERE width > 1
  LOOP
    BEGIN
      letters := convert(decode(code, 'hex'), source, 'UTF8');
    EXCEPTION WHEN character_not_in_repertoire OR untranslatable_character THEN
      CONTINUE;
    END;
    pairs[cardinality(pairs) + 1] := code || ':' || encode(letters, 'hex');
  END LOOP;
  PERFORM set_config('elacsym.characters', array_to_string(pairs, ' '), true);
END $$;
SELECT to_json(current_setting('elacsym.characters'))
