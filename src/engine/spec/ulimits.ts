import type { HostConfig } from '../api-types.js'

type Ulimit = NonNullable<HostConfig['Ulimits']>[number]

/** The container's own limits, and the daemon's for those that it does not name. */
export const mergedUlimits = (host: HostConfig, defaults: readonly Readonly<Ulimit>[]): Ulimit[] => [
  ...new Map([...defaults, ...(host.Ulimits ?? [])].map((u) => [u.Name, u])).values(),
]

/** The same in the form of the OCI document. */
export function rlimits(host: HostConfig, defaults: readonly Readonly<Ulimit>[]): object[] {
  // Users write "unlimited" as -1, and the kernel as the largest number. The shim understands -1.
  return mergedUlimits(host, defaults).map((u) => ({
    type: `RLIMIT_${u.Name.toUpperCase()}`,
    soft: u.Soft,
    hard: u.Hard,
  }))
}
