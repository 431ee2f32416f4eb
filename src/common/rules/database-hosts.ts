// Finds the hosts of databases in a container's environment variables.

/** The host of a database's URL. A password may have any character, so the last @ counts. */
const URL_HOST =
  /^(?:jdbc:)?(?:postgres(?:ql)?|mysql2?|mariadb|mongodb|sqlserver|mssql)(?:\+\w+)?:\/\/(?:.*@)?(\[[^\]]*\]|[^:/?,;@]*)/i
const HOST_VARIABLE = /(?:^|_)(?:DB|DATABASE|POSTGRES(?:QL)?|PG|MYSQL|MARIADB|MONGO(?:DB)?)_*HOST(?:NAME)?$/i
const HOST = /^(?:\[[\da-f:]+\]|[\w.-]+)(?=:|$)/i

/** Returns each variable that names a database's host, with that host in lower case. `env` has entries of the form KEY=VALUE. */
export const databaseHosts = (env: readonly string[]): { readonly key: string; readonly host: string }[] =>
  env.flatMap((entry) => {
    const [, key = '', value = ''] = /^([^=]*)=(.*)$/s.exec(entry) ?? []
    const host = URL_HOST.exec(value)?.[1] ?? (HOST_VARIABLE.test(key) ? HOST.exec(value)?.[0] : '')
    return host ? { key, host: host.toLowerCase() } : []
  })
