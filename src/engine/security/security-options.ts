import { invalid, parseJson } from '../../common/index.js'
import type { HostConfig } from '../api-types.js'
import type { ContainerDefaults } from '../contract.js'

/** What `--security-opt` asks for. */
export interface SecurityOptions {
  readonly noNewPrivileges: boolean
  /** "default" is docker's profile, "unconfined" means none, and an object is a profile of the user's own. */
  readonly seccomp: 'default' | 'unconfined' | object
  /** The AppArmor profile that is asked for; "" if none is named. */
  readonly apparmor: string
  /** Options for SELinux: "disable", or "user:U", "role:R", "type:T", "level:L", "filetype:T". */
  readonly labels: readonly string[]
  /** Whether /sys/fs/cgroup can be written; null if that depends on whether the container is privileged. */
  readonly writableCgroups: boolean | null
  /** Whether all paths of /proc and /sys are open, neither masked nor read-only. */
  readonly openSystemPaths: boolean
}

/** The ways to write a boolean that dockerd accepts. */
const BOOLEANS: Readonly<Record<string, boolean>> = Object.fromEntries([
  ...['1', 't', 'T', 'true', 'TRUE', 'True'].map((text) => [text, true]),
  ...['0', 'f', 'F', 'false', 'FALSE', 'False'].map((text) => [text, false]),
])

/** Reads `--security-opt`. What it does not say comes from the daemon's defaults. @throws invalid */
export function parseSecurity(host: HostConfig, defaults: Partial<ContainerDefaults> = {}): SecurityOptions {
  let noNewPrivileges = defaults.noNewPrivileges ?? false
  let seccomp: SecurityOptions['seccomp'] = host.Privileged ? 'unconfined' : (defaults.seccomp ?? 'default')
  let apparmor = ''
  const labels: string[] = []
  let writableCgroups: boolean | null = null
  let openSystemPaths = false
  for (const option of host.SecurityOpt ?? []) {
    const bad = (): Error => invalid('invalidSecurityOpt', `invalid --security-opt 2: "${option}"`, { option })
    const [, name, text] = /^([a-z-]+)(?:[=:]([\s\S]*))?$/.exec(option) ?? []
    const value = text ?? ''
    const isOn = (): boolean => {
      const on = text === undefined ? true : BOOLEANS[text]
      if (on === undefined) throw bad()
      return on
    }
    if (name === 'no-new-privileges') noNewPrivileges = isOn()
    else if (name === 'writable-cgroups') writableCgroups = isOn()
    else if (option === 'disable') labels.push(option)
    else if (text === undefined) throw bad()
    else if (name === 'seccomp') seccomp = seccompOf(value)
    else if (name === 'apparmor') apparmor = value
    else if (name === 'label') labels.push(value)
    else if (name === 'systempaths' && value === 'unconfined') openSystemPaths = true
    else throw bad()
  }
  return { noNewPrivileges, seccomp, apparmor, labels, writableCgroups, openSystemPaths }
}

function seccompOf(value: string): SecurityOptions['seccomp'] {
  if (value === 'unconfined') return 'unconfined'
  if (value === 'builtin') return 'default'
  try {
    return parseJson(value) as object
  } catch (cause) {
    throw invalid('invalidSeccomp', `Decoding seccomp profile failed: ${(cause as Error).message}`, {}, { cause })
  }
}

/** What was asked for and has no effect on this host. dockerd leaves it out too, without saying so. */
export function ineffectiveOptionWarnings(
  requested: SecurityOptions,
  host: { readonly apparmor: boolean; readonly selinux: boolean },
): string[] {
  const warnings: string[] = []
  if (!host.apparmor && !['', 'unconfined'].includes(requested.apparmor))
    warnings.push(`The AppArmor profile "${requested.apparmor}" has no effect: AppArmor is not enabled on this host.`)
  const labels = requested.labels.filter((l) => l !== 'disable')
  if (!host.selinux && labels.length > 0)
    warnings.push(
      `The label "${labels.join(' ')}" has no effect: SELinux is not enabled on this host, or the daemon runs without --selinux-enabled.`,
    )
  return warnings
}
