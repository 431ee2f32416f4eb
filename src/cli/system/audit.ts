import { printable } from '../../common/printable.js'
import { type Cli, type Command, Exit, type ListFlags, printList } from '../command.js'
import { timestamp } from '../container/session.js'

interface EntryJson {
  readonly ID: string
  readonly Time: string
  readonly User: string
  readonly Address: string
  readonly NodeID: string
  readonly Action: string
  readonly Object: string
  readonly Stack: string
  readonly Details?: string
  readonly Result: string
  readonly Status: number
}

interface AuditFlags extends ListFlags {
  readonly since?: string
  readonly stack?: string
  readonly user?: string
}

const SHOWN = { Time: 'TIME', User: 'USER', Address: 'ADDRESS', Action: 'ACTION', Object: 'OBJECT', Result: 'RESULT' }
const COLUMNS = { ...SHOWN, ID: 'ID', NodeID: 'NODE ID', Stack: 'STACK', Status: 'STATUS', Details: 'DETAILS' }

/** `audit` lists the entries that the managers keep. */
export function registerAudit(parent: Command, cli: Cli): void {
  parent
    .command('audit')
    .description('Show who changed, entered or copied what in the swarm')
    .option('--format <format>', "format output: 'table', 'table TEMPLATE', 'json' or a Go template", '')
    .option('--since <time>', 'show entries since a timestamp or relative time (e.g. "24h")')
    .option('--stack <name>', 'show only entries about this stack')
    .option('--user <name>', 'show only entries of this user; @local for the local sockets')
    .action(async (f: AuditFlags) => {
      for (const flag of ['since', 'stack', 'user'] as const)
        if (f[flag]?.trim() === '') throw new Exit(1, `invalid --${flag}: it is empty`)
      const query = { user: f.user, stack: f.stack, since: timestamp(f.since) }
      const entries = await (await cli.api()).get<EntryJson[]>('/shoal/audit', query)
      const rows = entries.map((e) => ({
        ...e,
        Time: f.format ? e.Time : e.Time.replace(/\.\d+/, ''),
        Address: f.format ? e.Address : e.Address || '-',
        Object: printable(f.format ? e.Object : e.Object || '-'),
        Details: printable(e.Details ?? ''),
      }))
      const shown = [...Object.keys(SHOWN), ...(rows.some((row) => row.Details) ? ['Details'] : [])]
      printList(cli, rows, { columns: COLUMNS, shown, id: 'ID' }, f)
    })
}
