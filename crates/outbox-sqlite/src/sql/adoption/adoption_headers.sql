(SELECT CASE WHEN json_valid(v) IS NOT 1 THEN v WHEN json_type(v) <> 'object' THEN v ELSE (
    SELECT nullif(json_group_object(key, CASE WHEN type IN ('true', 'false') THEN type ELSE value || '' END), '{}')
    FROM json_each(v) WHERE type <> 'null') END
  FROM (SELECT CAST({value} AS TEXT) AS v))
