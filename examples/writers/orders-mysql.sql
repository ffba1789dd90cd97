-- The business table of these programs, on MySQL and MariaDB.
CREATE TABLE orders (id VARCHAR(50) PRIMARY KEY, total_cents BIGINT NOT NULL) CHARACTER SET utf8mb4;
