// Finds the databases outside a stack that its environment variables name. Pure.
import type { ServiceSpec } from '#proto'
import { printable } from '../../common/printable.js'
import { networksOf } from '../objects/index.js'
import { nameOf } from '../stacks/steps.js'

/** The host of a database's URL. A password may have any character, so the last @ counts. */
const URL_HOST =
  /^(?:jdbc:)?(?:postgres(?:ql)?|mysql2?|mariadb|mongodb|sqlserver|mssql)(?:\+\w+)?:\/\/(?:.*@)?(\[[^\]]*\]|[^:/?,;@]*)/i
const HOST_VARIABLE = /(?:^|_)(?:DB|DATABASE|POSTGRES(?:QL)?|PG|MYSQL|MARIADB|MONGO(?:DB)?)_*HOST(?:NAME)?$/i
const HOST = /^(?:\[[\da-f:]+\]|[\w.-]+)(?=:|$)/i
const LOOPBACK = /^(?:localhost|127(?:\.\d+){3}|0\.0\.0\.0|\[::1?\])$/

/** Returns a cause for each such variable. A database that only a file names is found when the copy fails to start. */
export function externalDatabases(specs: readonly ServiceSpec[]): string[] {
  const names = specs.flatMap((spec) => [
    nameOf(spec),
    spec.task?.container?.hostname ?? '',
    ...networksOf(spec).flatMap(({ aliases }) => aliases),
  ])
  const own = new Set(names.flatMap((name) => [name.toLowerCase(), `tasks.${name.toLowerCase()}`]))
  return specs.flatMap((spec) =>
    (spec.task?.container?.env ?? []).flatMap((entry) => {
      const [, key = '', value = ''] = /^([^=]*)=(.*)$/s.exec(entry) ?? []
      const host = (URL_HOST.exec(value)?.[1] ?? (HOST_VARIABLE.test(key) ? HOST.exec(value)?.[0] : ''))?.toLowerCase()
      if (!host || own.has(host) || LOOPBACK.test(host)) return []
      return printable(`${key} of ${nameOf(spec)} names the database host ${host}, which is outside the stack`, 300)
    }),
  )
}
