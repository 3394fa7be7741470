-- The table of the profile `postgres` in docker-compose.yml.
CREATE TABLE items (id bigint PRIMARY KEY, title text, price numeric(8, 2));
INSERT INTO items VALUES (1, 'Red wool scarf', 24.50), (2, 'Blue rain jacket', 89.00);
