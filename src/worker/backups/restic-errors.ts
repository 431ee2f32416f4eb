import { conflict, forbidden, internal, notFound, ShoalError, unavailable } from '../../common/index.js'
import { printable } from '../../common/printable.js'

/** What is known of a restic process that failed. */
export interface ResticFailure {
  readonly command: string
  /** The exit status; null if it was ended by a signal. */
  readonly status: number | null
  readonly stderr: string
  /** The repository's location. */
  readonly url: string
  /** restic's cache and temporary files. */
  readonly cacheDir: string
}

const NO_SPACE = /no space left on device|quota ?exceeded|storage ?full|minimum free (drive|disk) threshold/i
const DENIED =
  /access denied|access key id|signature we calculated|permission denied|read-only file system|operation not permitted/i
const NO_REPOSITORY =
  /config.*(no such file or directory|specified (key|bucket) does not exist)|repository does not exist/i
const UNREACHABLE = /dial tcp|no such host|connection re(fused|set)|i\/o timeout|x509:|tls:|HTTP response to HTTPS/i
const CORRUPTED = /ciphertext verification failed|invalid data returned|hash does not match/
const NOT_INDEXED = /not found in (repository|index)|blob \S+ not found|Unknown blob [0-9a-f]/
const INDEX_DISAGREES =
  /packs from index missing in repo|pack size does not match|index is not complete|Data seems to be missing/
/** The file is missing or too short. */
const FILE_DAMAGED =
  /Load\(<((?:data|index)\/\w+).*(no such file or directory|specified key does not exist|ReadFull: EOF|too short|range is not satisfiable)/i
const STACK_FRAME = /^\s*(\S+\.(go|s):\d+|(github\.com\/|golang\.org\/|main\.|runtime\.)\S+)$/
const FILE_ERROR = /^ignoring error for /
/** The status of a `backup` without some files, and since restic 0.19 of a `forget` that left some snapshots. */
const STATUS_INCOMPLETE = 3
const DETAIL_CHARS_MAX = 300

/** Whether restic announces with this line that it repeats a request. */
export const isRetry = (line: string): boolean => line.includes('retrying after')

/** Whether repeating the request cannot help. restic would do so for minutes. */
export const isPermanent = (line: string): boolean => NO_SPACE.test(line) || DENIED.test(line)

/** The file that is missing or too short according to this line, if any. */
export const damagedFileIn = (line: string): string | undefined => FILE_DAMAGED.exec(line)?.[1]

/** Turns restic's output into one line with cause and remedy. restic 0.14 has status 1 for nearly every failure. */
export function resticError({ command, status, stderr, url, cacheDir }: ResticFailure): ShoalError {
  const lines = stderr.split('\n').flatMap(messageLines)
  const find = (pattern: RegExp): string | undefined => lines.find((line) => pattern.test(line))

  const full = find(NO_SPACE)
  if (full && (command === 'restore' || full.includes(cacheDir)))
    return unavailable('diskFull', "no space left in this node's data root: free some, or use another node")
  if (full)
    return unavailable(
      'targetFull',
      `no space left in ${url}: enlarge it or free some; old backups are removed only after a backup has succeeded`,
    )
  if (find(/no data read/)) return unavailable('noOutput', 'the command wrote nothing to its standard output')
  if (status === STATUS_INCOMPLETE && command === 'forget') return notRemoved(url, lines[0])
  if (status === STATUS_INCOMPLETE && command === 'backup') return filesUnreadable(lines[0])
  if (find(/wrong password or no key found/))
    return forbidden('wrongKey', `the key does not open ${url}: use the key that "shoal backup target add" saved`)
  const locked = find(/repository is already locked/)
  if (locked) {
    const owner = / by (PID \d+ on \S+)/.exec(locked)?.[1] ?? 'another process'
    return conflict(
      'repositoryLocked',
      `${url} is locked by ${detail(owner)}: if no restic runs there, use "shoal backup run --remove-locks"`,
    )
  }
  const unreachable = find(UNREACHABLE)
  if (unreachable)
    return unavailable('targetUnreachable', `cannot reach ${url}: ${detail(unreachable.replace(/^.*": /, ''))}`)
  const damaged = find(CORRUPTED) ?? find(NOT_INDEXED) ?? find(INDEX_DISAGREES) ?? find(FILE_DAMAGED)
  if (damaged) return repositoryDamaged(url, damaged)
  if (find(NO_REPOSITORY)) return notFound('noRepository', `there is no repository at ${url}`)
  const denied = command === 'restore' ? undefined : find(DENIED)
  if (denied)
    return forbidden('targetDenied', `access to ${url} is denied: ${detail(denied)}; check credentials and permissions`)
  // A restore goes on after an error, and its last line has only their number.
  // restic 0.14 prints some errors with a stack trace.
  const beforeTrace = lines.findLast((line) => !STACK_FRAME.test(line))
  const last = find(FILE_ERROR) ?? find(/^(Fatal|panic): /) ?? lines.findLast(isRetry) ?? beforeTrace ?? lines.at(-1)
  return internal('resticFailed', `restic ${command} failed on ${url}: ${detail(last ?? `status ${status}`)}`)
}

export const hasCode = (e: unknown, code: string): boolean => e instanceof ShoalError && e.code === code

/** `line`: what restic has said about it. */
export const repositoryDamaged = (url: string, line: string): ShoalError =>
  unavailable(
    'repositoryDamaged',
    `${url} has damaged or missing data (${detail(line)}): try an earlier backup, and ${/config or key/.test(line) ? 'back up to a new target' : 'run "shoal backup repair"'}`,
    { cause: detail(line), isCorrupted: CORRUPTED.test(line), isNotIndexed: NOT_INDEXED.test(line) },
  )

export const filesUnreadable = (line?: string): ShoalError =>
  unavailable('filesUnreadable', `some files could not be read: ${detail(line)}`)

/** `line`: what restic has said about it, if anything. */
export const notRemoved = (url: string, line?: string): ShoalError =>
  forbidden(
    'notRemoved',
    `${url} refuses to delete snapshots${line ? ` (${detail(line)})` : ''}: check the permissions and any object lock`,
  )

/** With --json, restic writes some messages as objects. */
function messageLines(line: string): string[] {
  let text = line
  if (line.startsWith('{'))
    try {
      const { message, error, item } = JSON.parse(line) as {
        message?: string
        error?: { message?: string }
        item?: string
      }
      text = message ?? error?.message ?? item ?? line
    } catch {
      // The line was cut off, and is used as it is.
    }
  return text.split('\n').filter((part) => part.trim() !== '')
}

/** A line of restic for a message. */
export const detail = (line = ''): string =>
  printable(
    line
      .replace(/^.*retrying after \S+ /, '')
      .replace(FILE_ERROR, '')
      .replace(/^Fatal: (unable to open config file: )?(Stat: )?/, '')
      .replace(/\.$/, '')
      .trim(),
    DETAIL_CHARS_MAX,
  )
