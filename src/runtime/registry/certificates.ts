import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { createSecureContext, type SecureContext } from 'node:tls'
import { readCaCertificates, systemCaFile, systemContext } from '../../common/ca-certificates.js'
import { invalid } from '../../common/index.js'

const read = (path: string): string => readFileSync(path, 'utf8')

/**
 * The certificates for TLS with `host`, found as dockerd does. In the directory with the registry's name, *.crt are
 * CAs in addition to the system's, and *.cert with its *.key is sent to the registry. The first of `dirs` that
 * has such a directory is used.
 *
 * @throws invalid `missingKey`
 */
export function secureContextOf(host: string, dirs: readonly string[], system = systemCaFile()): SecureContext {
  const dir = dirs.map((d) => join(d, host)).find((d) => existsSync(d))
  if (dir === undefined) return systemContext(system)
  const names = readdirSync(dir).sort()
  const authorities = names.filter((n) => n.endsWith('.crt')).map((n) => read(join(dir, n)))
  const client = names.find((n) => n.endsWith('.cert'))
  const key = client?.replace(/\.cert$/, '.key')
  if (key && !names.includes(key))
    throw invalid(
      'missingKey',
      `missing key ${key} for client certificate ${client}. Note that CA certificates should use the extension .crt`,
      { dir },
    )
  return createSecureContext({
    ca: [...readCaCertificates(system), ...authorities],
    ...(client && key ? { cert: read(join(dir, client)), key: read(join(dir, key)) } : {}),
  })
}
