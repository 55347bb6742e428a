-- Every type of column, engine and kind of object in MariaDB, with values that a dump is likely to change.
CREATE DATABASE kinds;
USE kinds;
CREATE TABLE columns_ (
    id INT AUTO_INCREMENT PRIMARY KEY, tiny TINYINT, small SMALLINT, medium MEDIUMINT, big BIGINT UNSIGNED, exact DECIMAL(65, 30),
    single FLOAT, dual_ DOUBLE, bits BIT(64), day DATE, hour_ TIME(6), moment DATETIME(6), stamp TIMESTAMP(6) NULL, year_ YEAR,
    fixed CHAR(4) CHARSET latin1, variable VARCHAR(20) CHARSET utf8mb4, raw BINARY(3), bytes VARBINARY(8), blob1 TINYBLOB, blob2 BLOB,
    blob3 MEDIUMBLOB, blob4 LONGBLOB, text1 TINYTEXT, text2 TEXT COMPRESSED, text3 MEDIUMTEXT, text4 LONGTEXT, one ENUM('a', 'b'),
    some_ SET('a', 'b'), document JSON, uid UUID, v4 INET4, v6 INET6, shape GEOMETRY, spot POINT NOT NULL, line LINESTRING, area POLYGON,
    spots MULTIPOINT, lines_ MULTILINESTRING, areas MULTIPOLYGON, shapes GEOMETRYCOLLECTION,
    doubled INT AS (tiny * 2) STORED, tripled INT AS (tiny * 3) VIRTUAL, hidden INT INVISIBLE DEFAULT 7,
    FULLTEXT (text3), SPATIAL (spot), CHECK (tiny < 0)
);
INSERT INTO columns_ VALUES (
    NULL, -128, -32768, -8388608, 18446744073709551615, 1 / 3, 1234567, pi(), ~0, '0000-00-00', '-838:59:59.999999', now(6), now(6), 2155,
    x'e9', x'f09f9880', x'00ff', x'5c27', x'00', x'1a', x'0d0a', repeat('x', 9000000), '', 'compressed', 'some words', ' ', 'b', 'a,b', '{"a": 1.10}',
    uuid(), '192.0.2.1', '2001:db8::1', point(1, 1), point(139.745438, 35.658581), ST_GeomFromText('LINESTRING(0 0, 1 1)'),
    ST_GeomFromText('POLYGON((0 0, 0 1, 1 1, 0 0))'), ST_GeomFromText('MULTIPOINT(0 0)'), ST_GeomFromText('MULTILINESTRING((0 0, 1 1))'),
    ST_GeomFromText('MULTIPOLYGON(((0 0, 0 1, 1 1, 0 0)))'), ST_GeomFromText('GEOMETRYCOLLECTION(POINT(0 0))'), DEFAULT, DEFAULT
);
INSTALL SONAME 'ha_archive';
INSTALL SONAME 'ha_blackhole';
CREATE TABLE myisam (n FLOAT NOT NULL) ENGINE = MyISAM SELECT rand() n FROM seq_1_to_100;
CREATE TABLE aria ENGINE = Aria SELECT * FROM myisam;
CREATE TABLE csv ENGINE = CSV SELECT * FROM myisam;
CREATE TABLE archive ENGINE = ARCHIVE SELECT * FROM myisam;
CREATE TABLE merged (n FLOAT NOT NULL) ENGINE = MRG_MyISAM UNION = (myisam);
CREATE TABLE blackhole (n INT) ENGINE = BLACKHOLE;
CREATE TABLE memory (n INT) ENGINE = MEMORY;
CREATE TABLE compressed ROW_FORMAT = COMPRESSED SELECT * FROM myisam;
CREATE TABLE parts (id INT) PARTITION BY HASH (id) PARTITIONS 3 SELECT seq id FROM seq_1_to_100;
CREATE TABLE child (id INT, FOREIGN KEY (id) REFERENCES columns_ (id) ON DELETE CASCADE) SELECT id FROM columns_;
CREATE TABLE versions (n INT) WITH SYSTEM VERSIONING;
INSERT INTO versions VALUES (1);
UPDATE versions SET n = 2;
CREATE SEQUENCE numbers;
DO nextval(numbers);
CREATE FUNCTION gross(net INT) RETURNS INT DETERMINISTIC RETURN net * 1.2;
CREATE PROCEDURE nothing() DO 0;
CREATE VIEW prices AS SELECT gross(id) price FROM parts;
CREATE TRIGGER rounding BEFORE INSERT ON parts FOR EACH ROW SET NEW.id = gross(NEW.id);
CREATE EVENT nightly ON SCHEDULE EVERY 1 DAY DISABLE DO DO 0;
CREATE ROLE reader;
GRANT SELECT ON kinds.* TO reader;
