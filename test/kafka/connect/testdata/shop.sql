-- Without compression, every long note is stored out of line (TOASTed).
ALTER TABLE orders ALTER notes SET STORAGE EXTERNAL;

-- add_orders inserts ordinary rows, and one row each with defaults, nulls and empty values.
CREATE PROCEDURE add_orders(first integer, last integer) LANGUAGE sql AS $$
  INSERT INTO orders (customer, status, quantity, paid, total, rate, weight, placed, packed, due, token, details, receipt, tags, sizes, notes)
  SELECT (ARRAY['Zoë Müller', '山田 太郎', 'ليلى 🍐', E'O''Neil, "Jr."\n\t\\'])[1 + n % 4],
         'open',
         n % 100,
         n % 2 = 0,
         (n % 7 - 3) * 12345678901234567.8901,
         round(n / 7.00000000000000000000000000, n % 25),
         n / 3.0,
         timestamptz '1969-06-01 02:30:00+05:30' + n * interval '100 days 1.000001 seconds',
         timestamp '1969-06-01 02:30:00' + n * interval '100 days 1.000001 seconds',
         date '1969-06-01' + n * 100,
         md5(n::text)::uuid,
         jsonb_build_object('größe', n, 'items', '[9007199254740993, null, {"a": "\"b\""}]'::jsonb),
         '\x00ff'::bytea || sha256(int4send(n)),
         ARRAY['été', 'a,"b"', NULL, '', n::text],
         ARRAY[n, NULL, -n],
         repeat(md5(n::text), CASE WHEN n % 3 = 0 THEN 200 ELSE 1 END)
  FROM generate_series(first, last) n;
  INSERT INTO orders (customer) VALUES ('defaults');
  INSERT INTO orders (customer, status, quantity, paid, total) VALUES ('nulls', NULL, NULL, NULL, NULL);
  INSERT INTO orders (customer, status, total, details, receipt, tags, sizes) VALUES ('', '', 0, '{}', '', '{}', '{}');
$$;

-- some_order picks a row. It spares every fifth, so that the result also has rows with a single event.
CREATE FUNCTION some_order(salt text) RETURNS bigint STABLE LANGUAGE sql AS $$
  SELECT id FROM orders WHERE id % 5 <> 0 ORDER BY md5(salt || id) LIMIT 1
$$;

-- change_orders makes each kind of change. No update assigns the notes.
CREATE PROCEDURE change_orders(n integer) LANGUAGE sql AS $$
  CALL add_orders(n, n + 2);
  UPDATE orders SET revision = revision + 1 WHERE id = 5;
  UPDATE orders SET revision = revision + 1, status = 'payé', paid = true WHERE id = (SELECT some_order('pay' || n));
  UPDATE orders SET revision = revision + 1, status = NULL, total = NULL WHERE id = (SELECT some_order('clear' || n));
  UPDATE orders SET id = DEFAULT WHERE id = (SELECT some_order('move' || n));
  DELETE FROM orders WHERE id = (SELECT some_order('delete' || n));
  DELETE FROM orders WHERE id = 10;
  INSERT INTO orders (id, revision, customer) VALUES (10, n, 'deleted and inserted again');
$$;

CALL add_orders(1, 500);

-- A trigger lists the events that Debezium must send. A lost update would otherwise be hidden by the next one.
CREATE TABLE events (position bigserial, id bigint, op text, revision integer);
INSERT INTO events (id, op, revision) SELECT id, 'r', revision FROM orders;

CREATE FUNCTION list_events() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
  IF OLD.id = NEW.id THEN
    INSERT INTO events (id, op, revision) VALUES (NEW.id, 'u', NEW.revision);
    RETURN NULL;
  END IF;
  IF OLD.id IS NOT NULL THEN
    INSERT INTO events (id, op, revision) VALUES (OLD.id, 'd', 0), (OLD.id, 'tombstone', 0);
  END IF;
  IF NEW.id IS NOT NULL THEN
    INSERT INTO events (id, op, revision) VALUES (NEW.id, 'c', NEW.revision);
  END IF;
  RETURN NULL;
END
$$;
CREATE TRIGGER list_events AFTER INSERT OR UPDATE OR DELETE ON orders FOR EACH ROW EXECUTE FUNCTION list_events();
