// The command of `shoal.dump=auto` (docs/reference/dumps.md).

/**
 * A POSIX shell script that dumps all databases of a task as uncompressed SQL. It reads the login as the entrypoints of
 * the official images do, since an exec has neither their defaults nor the contents of their _FILE variables.
 *
 * MariaDB and MySQL get one INSERT for each row. In long INSERTs a new row would shift all later statements, and restic
 * would store the table again. Their system schemas are left out, since those do not load into another major version.
 */
export const AUTO_DUMP_SCRIPT = `set -ef
setting() {
  for name; do
    eval "value=\\\${$name-} file=\\\${\${name}_FILE-}"
    if [ -n "$value" ]; then printf %s "$value"; return; fi
    if [ -n "$file" ]; then cat "$file"; return; fi
  done
}
has() { command -v "$1" >/dev/null; }

user=$(setting MARIADB_USER MYSQL_USER)
root=$(setting MARIADB_ROOT_PASSWORD MYSQL_ROOT_PASSWORD)
empty=$MARIADB_ALLOW_EMPTY_ROOT_PASSWORD$MYSQL_ALLOW_EMPTY_PASSWORD
unknown=$MARIADB_RANDOM_ROOT_PASSWORD$MYSQL_RANDOM_ROOT_PASSWORD$MARIADB_ROOT_PASSWORD_HASH$MARIADB_ROOT_PASSWORD_HASH_FILE
if has mariadb-dump; then client=mariadb; set -- mariadb-dump
elif has mysqldump; then client=mysql; set -- mysqldump --loose-set-gtid-purged=OFF
else client=; fi

if has pg_dumpall && { [ -z "$client" ] || [ -z "$user$root$empty$unknown" ]; }; then
  user=$(setting POSTGRES_USER)
  PGPASSWORD=$(setting PGPASSWORD POSTGRES_PASSWORD)
  export PGPASSWORD
  exec pg_dumpall --no-password --username "\${user:-postgres}"
fi
if [ -z "$client" ]; then
  echo "the image has none of pg_dumpall, mariadb-dump and mysqldump: give the dump a command" >&2
  exit 1
fi

if [ -n "$unknown" ] && [ -z "$user" ]; then
  echo "the password of root is random or hashed, and no variable names another user: give the dump a command" >&2
  exit 1
elif [ -n "$unknown" ] || { [ -n "$user" ] && [ -z "$root$empty" ]; }; then
  MYSQL_PWD=$(setting MARIADB_PASSWORD MYSQL_PASSWORD)
else
  user=root MYSQL_PWD=$root
fi
export MYSQL_PWD
databases=$($client --host=localhost --user="$user" --default-character-set=utf8mb4 --batch --raw --skip-column-names \\
  --execute="SHOW DATABASES WHERE \\\`Database\\\` NOT IN ('mysql', 'sys', 'information_schema', 'performance_schema')
    AND \\\`Database\\\` NOT LIKE '#mysql50#%'")
if [ -z "$databases" ]; then echo "user $user sees no database" >&2; exit 1; fi
IFS='
'
exec "$@" --host=localhost --user="$user" --default-character-set=utf8mb4 --single-transaction --routines --events \\
  --no-tablespaces --hex-blob --skip-extended-insert --no-autocommit --databases -- $databases
`
