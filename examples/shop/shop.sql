-- The shop's database, and an empty one for its reports. Running this again changes nothing.
SELECT 'CREATE DATABASE ' || name FROM (VALUES ('shop'), ('reports')) AS wanted (name)
WHERE name NOT IN (SELECT datname FROM pg_database) \gexec

\connect shop
SET client_min_messages = warning;

CREATE TABLE IF NOT EXISTS products (
    sku text PRIMARY KEY,
    category text NOT NULL
);

CREATE TABLE IF NOT EXISTS orders (
    id bigint PRIMARY KEY,
    customer text NOT NULL,
    sku text NOT NULL REFERENCES products,
    cents int NOT NULL,
    status text NOT NULL DEFAULT 'placed' CHECK (status IN ('placed', 'paid', 'refunded'))
);
