CREATE TABLE stock (id integer PRIMARY KEY, n integer NOT NULL);
