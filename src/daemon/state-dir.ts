import { hash } from 'node:crypto'
import { existsSync, mkdirSync, openSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Logger } from '../common/index.js'
import { isInstanceInUse } from '../overlay/index.js'
import { type DataRootName, native, type RunDirOwner, runDirOwners } from '../runtime/index.js'

/** Directories in the exec root that belong to data roots which found another one's containers there. */
const SUBDIR_PATTERN = /^data-root-[0-9a-f]{8}$/
const subdirOf = (execRoot: string, { id }: DataRootName): string => join(execRoot, `data-root-${id.slice(0, 8)}`)

/**
 * The directory for this data root's state until the next reboot: the exec root, or a subdirectory while the exec root
 * holds containers of another data root. Those keep running, and their own daemon finds them unchanged.
 */
export async function stateDirOf(execRoot: string, dataRoot: DataRootName, logger: Logger): Promise<string> {
  const part = subdirOf(execRoot, dataRoot)
  const parts = readdirSync(execRoot).filter((name) => SUBDIR_PATTERN.test(name) && join(execRoot, name) !== part)
  const here = await runDirOwners(execRoot)
  const inParts = await Promise.all(parts.map((name) => runDirOwners(join(execRoot, name))))
  const isOther = (c: RunDirOwner): boolean => isOfAnother(c, dataRoot)
  warnForeignContainers([...here, ...inParts.flat()].filter(isOther), logger)
  // Once it has a subdirectory, this data root keeps it until the next reboot, since its containers are there.
  if (!existsSync(part) && !(here.length > 0 && here.every(isOther))) return execRoot
  mkdirSync(part, { recursive: true, mode: 0o711 })
  return part
}

function isOfAnother({ dataRoot: its }: RunDirOwner, own: DataRootName): boolean {
  if (its === null) return false
  return its.id === '' ? !isSameDirectory(its.path, own.path) : its.id !== own.id
}

function isSameDirectory(a: string, b: string): boolean {
  const [x, y] = [a, b].map((path) => statSync(path, { throwIfNoEntry: false }))
  return x !== undefined && x.ino === y?.ino && x.dev === y.dev
}

function warnForeignContainers(others: readonly RunDirOwner[], logger: Logger): void {
  const running = others.filter((c) => c.runningPid !== null)
  for (const path of new Set(running.map((c) => c.dataRoot!.path))) {
    const pids = running.filter((c) => c.dataRoot!.path === path).map((c) => c.runningPid)
    logger.warn('containers of another data root run here and are left alone', {
      dataRoot: path,
      containers: pids.length,
      remedy: `to manage them start shoald with --data-root ${path}; to kill them: kill -9 ${pids.join(' ')}`,
    })
  }
}

/** All places where daemons of this exec root keep their state. */
export const stateDirs = (execRoot: string): string[] => [
  execRoot,
  ...readdirSync(execRoot)
    .filter((name) => SUBDIR_PATTERN.test(name))
    .map((name) => join(execRoot, name)),
]

/** The usual name of this daemon's tables, bridges and links in its network namespace. */
const DEFAULT_NAME = 'shoal'
const NAME_FILE = 'network-name'

/** The name that the daemon with this state directory has given to its tables, bridges and links. */
export function knownNetworkName(stateDir: string): string {
  const file = join(stateDir, NAME_FILE)
  return existsSync(file) ? readFileSync(file, 'utf8') : DEFAULT_NAME
}

/**
 * Chooses that name: the usual one, unless another daemon of this network namespace has it, or containers that such a
 * daemon has left. It stays the same while the host is up, because running containers depend on the things that bear
 * it.
 */
export async function networkNameOf(stateDir: string): Promise<string> {
  const file = join(stateDir, NAME_FILE)
  const runDir = join(stateDir, 'network')
  const before = existsSync(file) ? readFileSync(file, 'utf8') : existsSync(runDir) ? DEFAULT_NAME : ''
  const isFree =
    before === DEFAULT_NAME || (before === '' && !(await isInstanceInUse({ instance: DEFAULT_NAME, runDir })))
  const isOurs = isFree && native().tryLock(openSync('/proc/self/ns/net', 'r'))
  const name = isOurs ? DEFAULT_NAME : `s${hash('sha256', stateDir).slice(0, 4)}`
  if (name !== before) writeFileSync(file, name)
  return name
}
