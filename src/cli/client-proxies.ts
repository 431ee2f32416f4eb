import { readOptionalConfig } from './config-file.js'

const VARIABLES = {
  httpProxy: 'HTTP_PROXY',
  httpsProxy: 'HTTPS_PROXY',
  noProxy: 'NO_PROXY',
  ftpProxy: 'FTP_PROXY',
  allProxy: 'ALL_PROXY',
} as const

/**
 * The proxy variables that containers and builds get from `proxies` in the configuration: those for the engine's
 * address, else those for "default". Each is set in capitals and in small letters, since programs read one or the
 * other. Variables in `given` are left alone.
 */
export function proxyVariables(engine: string, given: readonly string[]): Record<string, string> {
  const { proxies = {} } = readOptionalConfig()
  const own = proxies[engine] ?? proxies.default ?? {}
  const variables: Record<string, string> = {}
  for (const [member, name] of Object.entries(VARIABLES)) {
    const value = own[member as keyof typeof VARIABLES]
    if (!value) continue
    for (const each of [name, name.toLowerCase()]) if (!given.includes(each)) variables[each] = value
  }
  return variables
}
