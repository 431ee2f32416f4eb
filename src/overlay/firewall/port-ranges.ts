/** One port of the host, or all from `hostPort` to `lastPort`, both included. */
export interface HostPortRange {
  readonly hostPort: number
  readonly lastPort?: number
}

/**
 * Joins consecutive ports into ranges, as telephony servers publish thousands of ports. Only ports with the same
 * `groupOf` are joined. Pure.
 */
export function mergePortRanges<P extends HostPortRange>(ports: readonly P[], groupOf: (port: P) => string): P[] {
  const runs: (P & { lastPort: number })[] = []
  const open = new Map<string, { lastPort: number }>()
  for (const port of ports.toSorted((a, b) => a.hostPort - b.hostPort)) {
    const group = groupOf(port)
    const run = open.get(group)
    if (run?.lastPort === port.hostPort - 1) {
      run.lastPort = port.hostPort
      continue
    }
    const begun = { ...port, lastPort: port.hostPort }
    open.set(group, begun)
    runs.push(begun)
  }
  return runs
}

/** A port or range as nftables writes it: "80", "20000-25999". */
export const formatPortRange = ({ hostPort, lastPort = hostPort }: HostPortRange): string =>
  lastPort === hostPort ? String(hostPort) : `${hostPort}-${lastPort}`

/** All port numbers of a range. */
export const portsOf = ({ hostPort, lastPort = hostPort }: HostPortRange): number[] =>
  Array.from({ length: lastPort - hostPort + 1 }, (_, i) => hostPort + i)
