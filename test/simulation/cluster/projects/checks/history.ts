// Checks of the commands that take an entry of `volume history` (docs/reference/volumes.md, "History", and backups.md).
import type { Checkout } from '../checkout.js'
import type { Command, Terminal } from '../terminal.js'
import { Violation } from '../violation.js'

const KINDS = { BACKUP: 'backup', RETIRED: 'retired copy' } as const

/** The IDs of one kind of a volume's earlier data, the newest first. */
async function idsOf(terminal: Terminal, checkout: Checkout, kind: string, volume: string): Promise<string[]> {
  const entries = await terminal.query<{ ID: string; Kind: string }>(`volume history --format json ${volume}`, checkout)
  return entries.filter(({ Kind }) => Kind === kind).map(({ ID }) => ID)
}

/** Replaces the placeholder in a step's command with its ID. Returns null if there is no such entry. */
export async function withEntryId(terminal: Terminal, line: string, checkout: Checkout): Promise<string | null> {
  const [placeholder, kind, number, volume = ''] = /(POINT|BACKUP|RETIRED):(\d+):(\S+)/.exec(line) ?? []
  if (!placeholder) return line
  const ids =
    kind === 'POINT'
      ? (await terminal.run(`volume points -q ${volume}`, checkout)).stdout.split('\n')
      : await idsOf(terminal, checkout, KINDS[kind as keyof typeof KINDS], volume)
  const id = ids[Number(number) - 1]
  return id ? line.replace(placeholder, id) : null
}

/** Checks an undisturbed command that has succeeded. */
export async function checkHistoryCommand(terminal: Terminal, command: Command): Promise<void> {
  if (command.status !== 0 || command.isDisturbed) return
  const fault = command.line.startsWith('backup rm')
    ? await removalFault(terminal, command)
    : await restoreFault(terminal, command)
  if (fault) throw new Violation('history', `after shoal ${command.line}, ${fault}`, command.checkout.project.name)
}

/** Checks that `backup rm VOLUME ID` deletes that backup, and without `--force` leaves one of a volume that exists. */
async function removalFault(terminal: Terminal, { args, checkout }: Command): Promise<string | null> {
  const [volume = '', id] = args.slice(2).filter((arg) => !arg.startsWith('-'))
  const remaining = await idsOf(terminal, checkout, KINDS.BACKUP, volume)
  if (id && remaining.includes(id)) return 'the history still has that backup'
  if (remaining.length > 0 || args.includes('--force')) return null
  const { status } = await terminal.run(`volume inspect --cluster ${volume}`, checkout)
  return status === 0 ? `${volume} exists and has no backup` : null
}

/** Checks that `volume restore --from ID --as NEW` gives the new volume the entry's files, and leaves the entry. */
async function restoreFault(terminal: Terminal, { line, checkout }: Command): Promise<string | null> {
  const [, id, name, volume] = /^volume restore .*--from (\S+) --as (\S+) (\S+)$/.exec(line) ?? []
  if (!id) return null
  const source = await terminal.run(`volume files -q --from ${id} ${volume}`, checkout)
  if (source.status !== 0) return `${id} cannot be read: ${source.stderr.trim()}`
  const { output } = await terminal.run(`volume files -q ${name}`, checkout)
  const words = (text: string): string => text.trim().split('\n').join(' ')
  return words(output) === words(source.stdout) ? null : `${name} has "${words(output)}", not "${words(source.stdout)}"`
}
