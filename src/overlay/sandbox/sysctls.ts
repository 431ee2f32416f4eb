import { invalid } from '../../common/index.js'

/** Whether a sysctl belongs to an interface that a new network namespace does not have yet. */
export const needsInterface = (name: string): boolean => /^net\.\w+\.(conf|neigh)\.(?!(all|default|lo)\.)/.test(name)

/** Whether a container's sysctls turn IPv6 off on an interface. Its own setting overrides that of all. */
export function disablesIpv6(sysctls: Readonly<Record<string, string>>, interfaceName: string): boolean {
  const of = (dev: string): string | undefined => sysctls[`net.ipv6.conf.${dev.replaceAll('.', '/')}.disable_ipv6`]
  return Number(of(interfaceName) ?? of('all') ?? 0) !== 0
}

/** The error for the user if the addon failed to write one of these sysctls; null for any other failure. */
export function sysctlError(
  failure: { readonly stage?: string | null | undefined; readonly code?: string | undefined },
  sysctls: Readonly<Record<string, string>>,
): Error | null {
  const name = failure.stage?.startsWith('sysctl ') ? failure.stage.slice('sysctl '.length) : null
  if (name === null || !Object.hasOwn(sysctls, name)) return null
  const cause =
    failure.code === 'ENOENT'
      ? 'this kernel has no such setting'
      : `the kernel does not take this value (${failure.code})`
  return invalid('badSysctl', `cannot set sysctl ${name} to "${sysctls[name]}": ${cause}`)
}
