-- The current rows of the two captured tables.
CREATE TABLE products (sku STRING PRIMARY KEY, category STRING)
  WITH (KAFKA_TOPIC='shop.public.products', ENVELOPE='DEBEZIUM');
CREATE TABLE orders (id BIGINT PRIMARY KEY, customer STRING, sku STRING, cents BIGINT, status STRING)
  WITH (KAFKA_TOPIC='shop.public.orders', ENVELOPE='DEBEZIUM');

-- Revenue follows refunds, deleted orders and products that change their category. HAVING deletes an emptied one.
CREATE TABLE sales AS
  SELECT o.id, p.category, o.cents FROM orders o JOIN products p ON o.sku = p.sku WHERE o.status = 'paid';
CREATE TABLE revenue WITH (KAFKA_TOPIC='revenue', KEY_FORMAT='KAFKA', VALUE_FORMAT='AVRO') AS
  SELECT category, COUNT(*) AS `orders`, SUM(cents) AS `cents` FROM sales GROUP BY category HAVING COUNT(*) > 0;

-- A browser that gets no response sends its click again, so only the first with each id counts. All ids are kept.
CREATE STREAM clicks (id STRING, sku STRING) WITH (KAFKA_TOPIC='shop.clicks', VALUE_FORMAT='AVRO');
CREATE TABLE views AS
  SELECT sku, COUNT(*) AS clicks FROM (SELECT *, ROW_NUMBER() OVER (PARTITION BY id) AS n FROM clicks)
  WHERE n = 1 GROUP BY sku;
CREATE TABLE interest WITH (KAFKA_TOPIC='interest', KEY_FORMAT='KAFKA', VALUE_FORMAT='AVRO') AS
  SELECT p.category, SUM(v.clicks) AS `clicks` FROM views v JOIN products p ON v.sku = p.sku
  GROUP BY p.category HAVING COUNT(*) > 0;

-- The same topic as a stream of changes. Each change that leaves an order paid is a job for the workers.
CREATE STREAM order_changes (payload STRUCT<after STRUCT<id BIGINT, customer STRING, cents BIGINT, status STRING>>)
  WITH (KAFKA_TOPIC='shop.public.orders', KEY_FORMAT='NONE', VALUE_FORMAT='JSON');
CREATE STREAM payments WITH (KAFKA_TOPIC='shop.payments', VALUE_FORMAT='AVRO') AS
  SELECT payload->after->id AS `order_id`, payload->after->customer AS `customer`, payload->after->cents AS `cents`
  FROM order_changes WHERE payload->after->status = 'paid';
