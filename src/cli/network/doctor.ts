import { type Cli, type Command, Exit } from '../command.js'

interface FaultJson {
  readonly Node: string
  readonly Peer: string
  readonly Network: string
  readonly Kind: string
  readonly Cause: string
  readonly Remedy: string
}

export function registerDoctor(parent: Command, cli: Cli): void {
  parent
    .command('doctor')
    .description('Diagnose connectivity between containers in the swarm; prints nothing if there is no problem')
    .argument('[network]')
    .option('--json', 'print findings as JSON')
    .option('--repair', 'have each node repair what it can before the check')
    .action(async (network: string | undefined, f: { json?: boolean; repair?: boolean }) => {
      const { Nodes, Faults } = await (await cli.api()).post<{ Nodes: string[]; Faults: FaultJson[] }>(
        '/shoal/networks/examine',
        { query: { ...(network ? { network } : {}), ...(f.repair ? { repair: '1' } : {}) } },
      )
      if (f.json) cli.out(`${JSON.stringify({ Nodes, Faults }, null, 2)}\n`)
      else for (const line of faultLines(Faults)) cli.out(`${line}\n`)
      if (Faults.length > 0) throw new Exit(1)
    })
}

/** A line for each fault. If two nodes report the same about each other, there is one line for both. */
export function faultLines(faults: readonly FaultJson[]): string[] {
  const isReverse = (a: FaultJson, b: FaultJson): boolean =>
    a.Peer !== '' && a.Node === b.Peer && a.Peer === b.Node && a.Kind === b.Kind && a.Network === b.Network
  const lines = faults.flatMap((f, i) => {
    if (faults.slice(0, i).some((o) => isReverse(o, f))) return []
    const arrow = faults.some((o) => isReverse(o, f)) ? '<->' : '->'
    const where = f.Peer === '' ? f.Node : `${f.Node} ${arrow} ${f.Peer}`
    return [`${where}${f.Network === '' ? '' : `, network ${f.Network}`}: ${f.Cause}; ${f.Remedy}`]
  })
  return [...new Set(lines)]
}
