import { Control, type UsageRecord } from '#proto/buildkit'
import { type Cli, type Command, filterFlag } from '../command.js'
import { align } from '../format/table.js'
import { ago, humanSize, rfc3339 } from '../format/units.js'
import { BuildKitClient } from './buildkit-client.js'

const msOf = (t: UsageRecord['created']): number => (t ? t.seconds * 1000 + t.nanos / 1e6 : 0)

/** `du` lists the contents of the build cache, the largest first. */
export function registerDiskUsage(parent: Command, cli: Cli): void {
  parent
    .command('du')
    .description('Disk usage')
    .option('--filter <filter>', 'provide filter values (e.g. "type=regular")', filterFlag)
    .option('--format <format>', "format output: 'json' (default: table)")
    .option('--verbose', 'show all details of each record')
    .action(async (f: { filter?: string[]; format?: string; verbose?: boolean }) => {
      using engine = await BuildKitClient.open((await cli.api()).target)
      // Turns "type=regular" into BuildKit's condition "type==regular".
      const filter = (f.filter ?? []).map((text) => text.replace(/^([^=]*[^=!~])=(?=[^=]|$)/, '$1=='))
      const { records } = await engine.connection.ask(Control.DiskUsage, { filter }, new AbortController().signal)
      records.sort((a, b) => b.size - a.size)
      if (f.format === 'json') for (const r of records) cli.out(`${JSON.stringify(jsonOf(r))}\n`)
      else if (f.verbose) cli.out(records.map((r) => `${align(details(r), { least: 0, apart: 1 })}\n`).join(''))
      else cli.out(align(['ID\tRECLAIMABLE\tSIZE\tLAST ACCESSED', ...records.map(line)]))
      if (f.format !== 'json') cli.out(totals(records))
    })
}

const line = (r: UsageRecord): string =>
  `${r.id}${r.mutable ? '*' : ''}\t${!r.inUse}\t${humanSize(r.size)}\t${r.lastUsed ? ago(Date.now() - msOf(r.lastUsed)) : ''}`

const details = (r: UsageRecord): string[] => [
  `ID:\t${r.id}`,
  ...(r.parents.length > 0 ? [`Parents:\t${r.parents.join(', ')}`] : []),
  `Created at:\t${rfc3339(msOf(r.created))}`,
  `Mutable:\t${r.mutable}`,
  `Reclaimable:\t${!r.inUse}`,
  `Shared:\t${r.shared}`,
  `Size:\t${humanSize(r.size)}`,
  `Description:\t${r.description}`,
  `Usage count:\t${r.usageCount}`,
  ...(r.lastUsed ? [`Last used:\t${ago(Date.now() - msOf(r.lastUsed))}`] : []),
  `Type:\t${r.recordType}`,
]

const jsonOf = (r: UsageRecord): object => ({
  ID: r.id,
  Parents: r.parents,
  CreatedAt: rfc3339(msOf(r.created)),
  LastUsedAt: r.lastUsed ? rfc3339(msOf(r.lastUsed)) : null,
  Mutable: r.mutable,
  Reclaimable: !r.inUse,
  Shared: r.shared,
  Size: r.size,
  Description: r.description,
  UsageCount: r.usageCount,
  Type: r.recordType,
})

function totals(records: readonly UsageRecord[]): string {
  const sum = (fits: (r: UsageRecord) => boolean): string =>
    humanSize(records.filter(fits).reduce((bytes, r) => bytes + r.size, 0))
  return align(
    [
      `Shared:\t${sum((r) => r.shared)}`,
      `Private:\t${sum((r) => !r.shared)}`,
      `Reclaimable:\t${sum((r) => !r.inUse)}`,
      `Total:\t${sum(() => true)}`,
    ],
    { least: 0, apart: 1 },
  )
}
