// The files that a host has for itself.
//
// A host's directory is a shared mount of its own, and every process on the host gets a new mount namespace with binds
// from it. So mounts below that directory, /srv and /mnt are the same for the daemon, for `lab exec` and on the machine,
// and no process has to keep a namespace alive.
import { existsSync, lstatSync, readdirSync, readFileSync, realpathSync, rmdirSync } from 'node:fs'
import { mkdir, rm, symlink, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { isWithin } from '../common/rules/mount-paths.js'
import { SHOAL } from './binaries.js'
import { bindShared, mountPoints, unmountBelow } from './kernel.js'
import { hostDir, LABS_DIR, type LabHost, type LabPlan, type SharedDirectory, switchAddress } from './plan.js'

/** The directories of which each host has its own. They are kept at the same paths below its directory. */
export const OWN_DIRS = ['/srv', '/mnt', '/etc/shoal'] as const
/** Files in /etc that the lab replaces for all its hosts, with their names in the lab's directory. */
const ETC_FILES = { '/etc/hosts': 'etc.hosts', '/etc/resolv.conf': 'etc.resolv.conf' }
/** Has a file for each mount point that a lab had to create on the machine. */
const CREATED_DIR = join(LABS_DIR, '.created')

export const isOwnPath = (path: string): boolean => OWN_DIRS.some((dir) => isWithin(path, dir))

/** Writes /etc/hosts and /etc/resolv.conf of the lab's hosts. They are mounted, and therefore written in place. */
export async function writeEtcFiles(plan: LabPlan): Promise<void> {
  const names = plan.hosts.map((h) => `${h.address}\t${h.name}\n`).join('')
  const machine = existsSync('/etc/hosts') ? readFileSync('/etc/hosts', 'utf8') : ''
  await writeFile(join(plan.dir, ETC_FILES['/etc/hosts']), `${names}${machine}`, { mode: 0o644 })
  await writeFile(join(plan.dir, ETC_FILES['/etc/resolv.conf']), `nameserver ${switchAddress(plan)}\n`, { mode: 0o644 })
}

/** The lab's shared directories, and the installations of programs that a host's own directories would hide. */
function sharedWith(plan: LabPlan, engine: string): SharedDirectory[] {
  const programs = [SHOAL, process.execPath, engine].filter((p) => existsSync(p)).flatMap((p) => [p, realpathSync(p)])
  const installations = programs
    .map((p) => (dirname(p).endsWith('/bin') ? dirname(dirname(p)) : dirname(p)))
    .filter(isOwnPath)
    .map((dir) => ({ source: dir, target: dir }))
  return [...(plan.shared ?? []), ...installations].sort((a, b) => a.target.length - b.target.length)
}

/** Creates and mounts what is missing of a host's directories. */
export async function mountHost(plan: LabPlan, host: LabHost, engine: string): Promise<void> {
  const dir = hostDir(host)
  for (const own of OWN_DIRS) {
    await mkdir(join(dir, own), { recursive: true })
    if (existsSync(own)) continue
    await mkdir(CREATED_DIR, { recursive: true })
    await writeFile(join(CREATED_DIR, encodeURIComponent(own)), '')
    await mkdir(own, { recursive: true })
  }
  // /run is the machine's, so these are the paths at which every host has its own sockets.
  await rm(join(dir, 'etc/shoal/shoal.sock'), { force: true })
  await symlink(host.socket, join(dir, 'etc/shoal/shoal.sock'))
  await rm(join(dir, 'etc/shoal/discovery'), { force: true })
  await symlink(join(host.execRoot, 'discovery'), join(dir, 'etc/shoal/discovery'))
  if (!mountPoints().includes(dir)) await bindShared(dir, dir)
  for (const { source, target } of sharedWith(plan, engine)) {
    if (!isOwnPath(target) || mountPoints().includes(join(dir, target))) continue
    const from = source ?? join(plan.dir, 'shared', target)
    if (source === undefined) await mkdir(from, { recursive: true })
    await mkdir(join(dir, target), { recursive: true })
    await bindShared(from, join(dir, target))
  }
}

/** Unmounts the shared directories of a host that a new plan does not have. Their files stay. */
export async function unmountUnshared(host: LabHost, before: LabPlan, after: LabPlan): Promise<void> {
  for (const { source, target } of before.shared ?? [])
    if (isOwnPath(target) && !after.shared?.some((s) => s.source === source && s.target === target))
      await unmountBelow(join(hostDir(host), target))
}

/**
 * The steps of shoal-lab-enter that give a process the files of a host, or with null only the lab's files in /etc.
 * `detachesOthers` is for the daemon: with copies
 * of the other hosts' mounts, each mount of a container would propagate to every host of every lab.
 */
export function mountSteps(
  plan: LabPlan,
  host: LabHost | null,
  { detachesOthers }: { detachesOthers: boolean },
): string[] {
  const dir = host ? hostDir(host) : plan.dir
  const binds = [
    ...(host ? OWN_DIRS : []).map((own) => [join(dir, own), realpathSync(own)] as const),
    ...Object.entries(ETC_FILES)
      .filter(([path]) => lstatSync(path, { throwIfNoEntry: false }))
      .map(([path, name]) => [join(plan.dir, name), path] as const),
  ]
  const mounts = mountPoints().sort((a, b) => b.length - a.length)
  const foreign = mounts.filter(
    (m) => detachesOthers && isWithin(m, LABS_DIR) && !isWithin(m, dir) && !isWithin(dir, m),
  )
  const outermost = foreign.filter((m) => !foreign.some((other) => other !== m && isWithin(m, other)))
  // What is mounted or unmounted here must not propagate to the machine.
  const parents = [...binds.map(([, target]) => target), ...outermost.map((m) => dirname(m))].flatMap(
    (path) => mounts.find((m) => isWithin(path, m)) ?? [],
  )
  return [
    'unshare',
    ...[...new Set(parents)].flatMap((m) => ['slave', m]),
    ...outermost.flatMap((m) => ['detach', m]),
    ...binds.flatMap(([source, target]) => ['bind', source, target]),
  ]
}

/** Removes the directory of all labs, and the mount points that they created, if no lab is left. */
export async function removeLabsDir(): Promise<void> {
  try {
    if (readdirSync(LABS_DIR).some((name) => join(LABS_DIR, name) !== CREATED_DIR)) return
    const created = existsSync(CREATED_DIR) ? readdirSync(CREATED_DIR).map(decodeURIComponent) : []
    for (const dir of created) if (existsSync(dir) && readdirSync(dir).length === 0) rmdirSync(dir)
    await rm(CREATED_DIR, { recursive: true, force: true })
    rmdirSync(LABS_DIR)
  } catch {
    // Another lab was created or removed meanwhile.
  }
}
