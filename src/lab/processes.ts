// Starts the processes of a lab: daemons, the registry and relays.
import { spawn } from 'node:child_process'
import { closeSync, existsSync, openSync, readFileSync } from 'node:fs'
import { mkdir, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import type { Clock } from '../common/clock.js'
import { internal, unavailable } from '../common/errors.js'
import { nativeProgram } from '../overlay/native.js'
import { call } from './api-client.js'
import { onPath, SHOAL } from './binaries.js'
import { applyLimits, createCgroup } from './host-cgroup.js'
import { mountSteps } from './host-mounts.js'
import { bootIdFile } from './host-power.js'
import { configFile } from './host-settings.js'
import { isListening, netnsPath, processesIn, startTicks } from './kernel.js'
import { hostDir, LABS_DIR, type LabHost, type LabPlan, labCgroup, REGISTRY_PORT, switchAddress } from './plan.js'
import type { LabRecord } from './record.js'
import { until } from './wait.js'

/** Runs a command in a lab's cgroups and namespaces (native/lab/enter.c). */
export const ENTER = nativeProgram('shoal-lab-enter')

interface Background {
  /** Its cgroup.procs files. It joins them before anything else, so that `down` finds it at any time. */
  readonly cgroups: readonly string[]
  readonly steps: readonly string[]
  readonly command: readonly string[]
  readonly log: string
  /** Become its descriptors 3, 4, ... */
  readonly descriptors?: readonly number[]
  readonly env?: NodeJS.ProcessEnv
}

/** Starts a process that outlives this one, and returns its pid. */
export function spawnBackground({ cgroups, steps, command, log, descriptors = [], env }: Background): number {
  const out = openSync(log, 'a', 0o600)
  try {
    const args = [...cgroups.flatMap((file) => ['cgroup', file]), ...steps, '--', ...command]
    const child = spawn(ENTER, args, { detached: true, stdio: ['ignore', out, out, ...descriptors], env })
    child.on('error', () => {}) // it has no pid then
    child.unref()
    if (!child.pid) throw internal('spawnFailed', `cannot start ${ENTER} for ${command[0]}`)
    return child.pid
  } finally {
    closeSync(out)
  }
}

/** The steps that put a process on a host, or with null on the switch, as a client. */
export const hostSteps = (plan: LabPlan, host: LabHost | null, options: { detachesOthers: boolean }): string[] => [
  ...['netns', netnsPath(host?.netns ?? plan.switchNetns), 'hostname', host?.name ?? 'client'],
  ...(plan.isolated ? mountSteps(plan, host, options) : []),
]

/** Starts the daemon of a host, and returns its pid. */
export const spawnDaemon = ({ plan, engine }: LabRecord, host: LabHost): number =>
  spawnBackground({
    cgroups: createCgroup(`${host.cgroup}/daemon`, applyLimits(host)),
    steps: hostSteps(plan, host, { detachesOthers: true }),
    log: host.log,
    // A lab host warns about a disk that is mounted for it, not about the machine's.
    env: {
      ...process.env,
      SHOAL_SHARED_DISKS: dirname(LABS_DIR),
      SHOAL_LAB_HOST_DIR: hostDir(host),
      ...(plan.diskBytes && { SHOAL_BOOT_ID_FILE: bootIdFile(host) }),
    },
    command: [
      host.engine ?? engine.path,
      ...['--data-root', host.dataRoot],
      ...['--exec-root', host.execRoot],
      ...['--pidfile', join(hostDir(host), 'shoald.pid')],
      ...['--config-file', configFile(host)],
      ...['--host', `unix://${host.socket}`],
      ...['--cgroup-parent', `${host.cgroup}/containers`],
      // The daemon refuses a setting that is both a flag and in the file.
      ...(host.settings?.['insecure-registries'] ? [] : ['--insecure-registry', plan.registry]),
      ...engine.flags,
    ],
  })

/** Waits until a daemon answers. @throws with the end of its log if it exits */
export async function waitForDaemon(plan: LabPlan, host: LabHost, pid: number, clock: Clock): Promise<void> {
  // A failed request costs CPU time that the starting daemons need.
  const ping = async (): Promise<unknown> =>
    existsSync(host.socket) && call(host.socket, 'GET', '/_ping', { timeoutMs: 2000 })
  await until(`the daemon of ${host.name} answers (log: ${host.log})`, clock, ping, {
    // All daemons of a lab may start at once.
    timeoutS: 60 + 3 * plan.hosts.length,
    check() {
      if (startTicks(pid) === null)
        throw unavailable('daemonEnded', `the daemon of ${host.name} exited during startup: ${lastLines(host.log)}`)
    },
  })
}

/** Starts the registry unless it runs: the reference implementation if the machine has it, else a small one of our own. */
export async function startRegistry(plan: LabPlan, clock: Clock): Promise<void> {
  const cgroup = `${labCgroup(plan.name)}/registry`
  if (processesIn(cgroup).length > 0) return
  const dir = join(plan.dir, 'registry')
  const log = join(plan.dir, 'registry.log')
  await mkdir(dir, { recursive: true })
  let command = [SHOAL, 'lab', 'registry', dir, plan.registry]
  if (onPath('docker-registry')) {
    const config = join(plan.dir, 'registry.yml')
    await writeFile(
      config,
      `version: 0.1\nlog: {level: error}\nstorage: {filesystem: {rootdirectory: ${dir}}, delete: {enabled: true}}\nhttp: {addr: "${plan.registry}"}\n`,
    )
    command = ['docker-registry', 'serve', config]
  }
  const steps = ['netns', netnsPath(plan.switchNetns), 'hostname', 'registry']
  const pid = spawnBackground({ cgroups: createCgroup(cgroup), steps, command, log })
  await until(
    `the registry listens at ${plan.registry}`,
    clock,
    async () => isListening(pid, switchAddress(plan), REGISTRY_PORT),
    {
      check() {
        if (startTicks(pid) === null) throw unavailable('registryEnded', `the registry exited: ${lastLines(log)}`)
      },
    },
  )
}

/** The end of a log, for an error message. */
export function lastLines(file: string, count = 3): string {
  try {
    return readFileSync(file, 'utf8')
      .trim()
      .split('\n')
      .slice(-count)
      .join(' | ')
      .slice(-500 * count)
  } catch {
    return '(no log)'
  }
}
