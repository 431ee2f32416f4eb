// The records that are JSON files of their own.
import { existsSync, readFileSync, statSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import {
  correctChecksummedJson,
  type Damage,
  listIfPresent,
  parseUnverified,
  parseWithChecksum,
  type RepairContext,
  replaceFile,
  stringifyWithChecksum,
} from '../../common/index.js'
import { hasVolumeImage } from '../../runtime/index.js'
import { recoverNodeState } from './swarm.js'

/** Damage, and whether the daemon would remove or overwrite something because of it. */
export interface Finding extends Damage {
  readonly blocksStart: boolean
}

/** What was done about a damaged record, or what the operator has to do. */
export type Outcome = string | { readonly remedy: string }

interface RecordKind {
  /** Below the data root. One segment may have a `*`. */
  readonly pattern: string
  /** `ignore`: the file is not synced, so a power failure may damage it; its component logs that and replaces it. */
  readonly atStart: 'refuse' | 'warn' | 'ignore'
  /** Fields without which the record is of no use. */
  readonly fields: readonly string[]
  /** Whether the file has to exist. By default it does not. */
  readonly isRequired?: (file: string) => boolean
  /** Deals with a record that cannot be read. By default the file is moved to quarantine. */
  readonly onLoss?: (file: string, repair: RepairContext) => Promise<Outcome>
}

const KINDS: readonly RecordKind[] = [
  {
    pattern: 'volumes/*/volume.json',
    atStart: 'warn',
    fields: ['name', 'driver'],
    isRequired: (file) => ['_data', 'volume.img'].some((name) => existsSync(join(dirname(file), name))),
    onLoss: rebuildVolume,
  },
  { pattern: 'volumes/*/users.json', atStart: 'warn', fields: [] },
  {
    pattern: 'plugins/*/plugin.json',
    atStart: 'warn',
    fields: ['version', 'id', 'name'],
    onLoss: async (file, { quarantine }) =>
      `moved the plugin to ${await quarantine.move(dirname(file))}; install it again`,
  },
  {
    pattern: 'network/local/*.json',
    atStart: 'refuse',
    fields: ['id', 'name', 'driver', 'ipam'],
    onLoss: async (file, { quarantine }) => `moved to ${await quarantine.move(file)}; create the network again`,
  },
  { pattern: 'network/plugins/*.json', atStart: 'warn', fields: ['calls'] },
  { pattern: 'network/attachments.json', atStart: 'refuse', fields: [] },
  { pattern: 'network/cluster/node/*.json', atStart: 'refuse', fields: [] },
  { pattern: 'network/cluster/networks/*.json', atStart: 'ignore', fields: ['state'] },
  {
    pattern: 'swarm/node.json',
    atStart: 'refuse',
    fields: ['listenAddress', 'advertiseAddress', 'dataPathAddress', 'remoteManagers'],
    // The agent starts after the file is written, and `swarm leave` renames the file.
    isRequired: (file) => existsSync(join(dirname(file), 'worker')) && !existsSync(`${file}.left`),
    onLoss: (file, repair) => recoverNodeState(dirname(file), repair),
  },
]

/** Returns the damaged records that a start has to report. */
export async function checkRecordFiles(dataRoot: string): Promise<Finding[]> {
  const findings: Finding[] = []
  for (const kind of KINDS.filter((k) => k.atStart !== 'ignore'))
    for (const file of await filesOf(dataRoot, kind)) {
      const { problem } = inspect(file, kind)
      if (problem) findings.push({ file, detail: problem, blocksStart: kind.atStart === 'refuse' })
    }
  return findings
}

/** Restores each damaged record, or moves it to quarantine. */
export async function repairRecordFiles(dataRoot: string, repair: RepairContext): Promise<void> {
  for (const kind of KINDS)
    for (const file of await filesOf(dataRoot, kind)) {
      const { problem, bytes } = inspect(file, kind)
      if (!problem) continue
      const outcome = await repairRecord({ file, bytes, kind }, repair)
      if (typeof outcome === 'string') repair.report(file, `was damaged (${problem}); ${outcome}`)
      else repair.fail(file, `is damaged (${problem}); ${outcome.remedy}`)
    }
}

async function repairRecord(
  { file, bytes, kind }: { readonly file: string; readonly bytes: Buffer; readonly kind: RecordKind },
  repair: RepairContext,
): Promise<Outcome> {
  const original = correctChecksummedJson(bytes)
  if (original) {
    await repair.quarantine.replace(file, original)
    return 'restored, nothing was lost'
  }
  const record = parseUnverified(bytes)
  if (record && kind.fields.every((name) => name in record)) {
    await repair.quarantine.replace(file, stringifyWithChecksum(record))
    return 'it is still valid JSON and was kept: check its values'
  }
  return kind.onLoss ? kind.onLoss(file, repair) : `moved to ${await repair.quarantine.move(file)}`
}

async function filesOf(dataRoot: string, { pattern }: RecordKind): Promise<string[]> {
  const [, dir, suffix = '', rest = ''] = /^(.*)\/\*([^/]*)(.*)$/.exec(pattern) ?? []
  if (dir === undefined) return [join(dataRoot, pattern)]
  // The others are temporary directories, which a start removes.
  const isRecord = (name: string): boolean =>
    name.endsWith(suffix) && !name.startsWith('.') && !(dir === 'plugins' && name.startsWith('tmp-'))
  return (await listIfPresent(join(dataRoot, dir))).filter(isRecord).map((name) => join(dataRoot, dir, name, rest))
}

/** Synchronous, since nothing else runs yet and a host may have thousands of volumes. */
function inspect(file: string, kind: RecordKind): { problem: string | null; bytes: Buffer } {
  let bytes = Buffer.alloc(0)
  if (!existsSync(file)) return { problem: kind.isRequired?.(file) ? 'the file is missing' : null, bytes }
  try {
    bytes = readFileSync(file)
    const record = parseWithChecksum<object>(bytes)
    const missing = kind.fields.find((name) => !(name in record))
    return { problem: missing ? `the field ${missing} is missing` : null, bytes }
  } catch (caught) {
    return { problem: (caught as Error).message, bytes }
  }
}

/** A plain local volume needs only its directory. Any other, such as an NFS mount, must not turn into an empty one. */
async function rebuildVolume(file: string, { quarantine }: RepairContext): Promise<string> {
  const dir = dirname(file)
  const data = join(dir, '_data')
  const hasData = (await hasVolumeImage(dir)) || (await listIfPresent(data)).length > 0
  if (!hasData || existsSync(join(dir, 'users.json')))
    return `moved the volume to ${await quarantine.move(dir)}; create it again`
  if (existsSync(file)) await quarantine.move(file)
  const createdMs = Math.round(statSync(dir).birthtimeMs)
  const record = { name: basename(dir), driver: 'local', labels: null, options: null, createdMs, anonymous: false }
  await replaceFile(file, stringifyWithChecksum({ ...record, isRebuilt: true }))
  return 'rebuilt: the volume keeps its data, and loses its labels unless this node is its home in a swarm'
}
