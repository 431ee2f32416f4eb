// The columns of the tables that the command prints. A whole header is one entry, since the order counts.
import type { Cluster } from './cluster.js'
import { type Entry, entry } from './interface-list.js'

const LISTED_KINDS = [
  'alert',
  'backup',
  'backup target',
  'buildx',
  'compose',
  'config',
  'container',
  'context',
  'domain',
  'gateway',
  'image',
  'network',
  'node',
  'plugin',
  'secret',
  'service',
  'stack',
  'stack quota',
  'user',
  'volume',
]

/** Commands that print tables, for the objects of objects.ts. */
const COMMANDS = [
  ...LISTED_KINDS.map((kind) => `${kind} ls`),
  'audit',
  'backup runs',
  'compose -p tools images',
  'compose -p tools ps',
  'config history settings',
  'container ls --size',
  'image history IMAGE',
  'image ls --digests',
  'node ps',
  'node stats --no-stream',
  'secret history password',
  'service ps web',
  'service runs report',
  'service stats --no-stream',
  'stack history shop',
  'stack ps shop',
  'stack services shop',
  'stack status shop',
  'stats --no-stream',
  'status',
  'swarm logins',
  'swarm operations',
  'system df',
  'system df -v',
  'timeline',
  'volume ls --cluster',
]

/** A header has at least two columns, in capitals. */
const HEADER = /^ *[A-Z][A-Z %/()-]* {2,}[A-Z][A-Z0-9 %/()-]*$/gm

/** The headers in a command's output, such as "columns shoal ps: CONTAINER_ID,IMAGE". */
export function headerEntries(command: string, output: string): Entry[] {
  return (output.match(HEADER) ?? []).map((header) =>
    entry(`columns shoal ${command}`, header.trim().replaceAll(/ {2,}/g, ',').replaceAll(' ', '_')),
  )
}

/** The headers of all tables. A command that fails contributes nothing. */
export async function columnEntries(cluster: Cluster): Promise<Entry[]> {
  const entries: Entry[] = []
  for (const command of COMMANDS) {
    const output = await cluster.shoal(command.replace('IMAGE', cluster.image)).catch(() => '')
    entries.push(...headerEntries(command, output))
  }
  return entries
}
