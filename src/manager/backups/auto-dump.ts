// The command of `shoal.dump=auto` (docs/reference/dumps.md).

const SYSTEM_SCHEMAS = "('mysql', 'sys', 'information_schema', 'performance_schema')"

/**
 * A POSIX shell script that dumps all databases of a task as uncompressed SQL. It reads the login as the entrypoints of
 * the official images do, since an exec has neither their defaults nor the contents of their _FILE variables.
 *
 * MariaDB and MySQL get one INSERT for each row. In long INSERTs a new row would shift all later statements, and restic
 * would store the table again. Their system schemas are left out, since those do not load into another major version.
 *
 * Some images give root its password only for other hosts, so root is also tried without one. The server may then choose
 * an anonymous account, which does not see all databases. Two things cannot be dumped, and the load prints a warning for
 * each: routines that the user may not read, and the history of tables that are versioned by transaction ID.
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

sql() {
  $client --host=localhost --user="$login" --default-character-set=utf8mb4 \\
    --batch --raw --skip-column-names --execute="$1"
}
log_in() {
  login=$1
  export MYSQL_PWD="$2"
  account=$(sql 'SELECT CURRENT_USER()') && [ -n "\${account%@*}" ]
}
if [ -n "$root" ] && [ -z "$unknown" ]; then
  log_in root "$root" 2>/dev/null || log_in root '' 2>/dev/null || log_in root "$root"
elif log_in root '' 2>/dev/null; then :
elif [ -n "$user" ] && { [ -n "$unknown" ] || [ -z "$empty" ]; }; then
  log_in "$user" "$(setting MARIADB_PASSWORD MYSQL_PASSWORD)"
elif [ -n "$unknown" ]; then
  echo "the password of root is random or hashed, and no variable names another user: give the dump a command" >&2
  exit 1
else
  log_in root ''
fi || { echo "cannot log in as $login: correct the variables, or give the dump a command" >&2; exit 1; }

databases=$(sql "SHOW DATABASES WHERE \\\`Database\\\` NOT IN ${SYSTEM_SCHEMAS} AND \\\`Database\\\` NOT LIKE '#mysql50#%'")
if [ -z "$databases" ]; then echo "user $login sees no database" >&2; exit 1; fi
hidden_routines=$(sql "SELECT COUNT(*) FROM information_schema.ROUTINES
  WHERE ROUTINE_SCHEMA NOT IN ${SYSTEM_SCHEMAS} AND ROUTINE_BODY = 'SQL' AND ROUTINE_DEFINITION IS NULL")
history_types=$(sql "SELECT DISTINCT COALESCE(c.DATA_TYPE, 'timestamp') FROM information_schema.TABLES t
  LEFT JOIN information_schema.COLUMNS c ON c.TABLE_SCHEMA = t.TABLE_SCHEMA AND c.TABLE_NAME = t.TABLE_NAME
    AND c.DATA_TYPE = 'bigint' AND c.GENERATION_EXPRESSION = 'ROW START' WHERE t.TABLE_TYPE = 'SYSTEM VERSIONED'")
omit() { printf "%s\\nSELECT 'This dump lacks %s' AS warning;\\n" "-- Written by Shoal" "$1"; }

set -- "$@" --host=localhost --user="$login" --default-character-set=utf8mb4 --max-allowed-packet=1G \\
  --single-transaction --no-tablespaces
IFS='
'
if [ "$hidden_routines" = 0 ]; then
  set -- "$@" --routines
else
  omit "$hidden_routines stored routines, which its user was not allowed to read"
  "$@" --routines --force --no-data --no-create-info --skip-triggers --databases -- $databases 2>/dev/null || [ $? = 2 ]
fi
case $history_types:$("$1" --help) in
:*) ;;
timestamp:*--dump-history*) set -- "$@" --dump-history ;;
*) omit 'the history of system-versioned tables' ;;
esac
exec "$@" --events --hex-blob --skip-extended-insert --no-autocommit --databases -- $databases
`
