import { invalid } from '../../common/index.js'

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
