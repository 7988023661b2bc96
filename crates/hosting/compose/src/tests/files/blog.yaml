# A blog with its database: secrets in files, health checks, and an order to start in.
version: "3.9"

services:
  db:
    image: mariadb:11.4
    command: --transaction-isolation=READ-COMMITTED --binlog-format=ROW
    restart: unless-stopped
    volumes:
      - db-data:/var/lib/mysql
    environment:
      MARIADB_DATABASE: blog
      MARIADB_USER: blog
      MARIADB_PASSWORD_FILE: /run/secrets/db_password
      MARIADB_ROOT_PASSWORD_FILE: /run/secrets/db_root_password
    secrets:
      - db_password
      - db_root_password
    networks:
      - back
    healthcheck:
      test: ["CMD", "healthcheck.sh", "--connect", "--innodb_initialized"]
      interval: 10s
      timeout: 5s
      retries: 6
      start_period: 30s

  blog:
    image: wordpress:6.7-php8.3-apache
    depends_on:
      db:
        condition: service_healthy
    restart: always
    ports:
      - "8080:80"
    volumes:
      - type: volume
        source: uploads
        target: /var/www/html/wp-content
    environment:
      - WORDPRESS_DB_HOST=db:3306
      - WORDPRESS_DB_USER=blog
      - WORDPRESS_DB_NAME=blog
      - WORDPRESS_DB_PASSWORD_FILE=/run/secrets/db_password
    secrets:
      - source: db_password
        mode: 0440
    networks:
      front:
      back:
        aliases: [wordpress]
    healthcheck:
      test: curl -fsS http://localhost/wp-login.php || exit 1
      interval: 1m30s
      timeout: 10s

volumes:
  db-data:
  uploads:

networks:
  front:
  back:
    internal: true

secrets:
  db_password:
    file: ./secrets/db_password.txt
  db_root_password:
    environment: DB_ROOT_PASSWORD
