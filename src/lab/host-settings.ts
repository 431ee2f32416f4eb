import { existsSync, lstatSync, readFileSync, realpathSync } from 'node:fs'
import { mkdir, symlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { hostDir, type LabHost, type LabPlan } from './plan.js'

/** The settings of the first packages, which have no copy of them beside the daemon. */
const FIRST_DEFAULTS = {
  'live-restore': true,
  'log-driver': 'json-file',
  'log-opts': { 'max-size': '20m', 'max-file': '5' },
}
/**
 * Settings that change how a new swarm behaves. A lab that leaves `swarm init` to its user leaves these out, so that
 * the swarm behaves as Docker's does.
 */
const SWARM_DEFAULTS = ['log-retention', 'volume-homes']
/** Settings that a lab leaves out. Its hosts share the machine's disk, whose usage says nothing about their images. */
const DISK_DEFAULTS = ['image-gc-threshold']
/** Settings that only a host with a CPU or memory limit gets. The others have no resources of their own. */
const LIMIT_DEFAULTS = ['system-reserved']

/** The daemon.json that an engine's own package installs. An engine refuses keys of later versions. */
function packageDefaults(engine: string): Record<string, unknown> {
  if (!existsSync(engine)) return {}
  const top = join(realpathSync(engine), '../..')
  const file = join(top, 'packaging/daemon.json')
  if (existsSync(file)) return JSON.parse(readFileSync(file, 'utf8')) as Record<string, unknown>
  return existsSync(join(top, 'build/src/daemon')) ? FIRST_DEFAULTS : {}
}

/** The file that a host's daemon reads. On an isolated host it is a link to its /etc/shoal/daemon.json. */
export const configFile = (host: LabHost): string => join(hostDir(host), 'daemon.json')

/**
 * Writes a host's daemon.json. As with a package upgrade, new defaults do not replace a file that the user has edited.
 * Different `settings` do.
 */
export async function writeSettings(plan: LabPlan, host: LabHost, engine: string): Promise<void> {
  await mkdir(hostDir(host), { recursive: true })
  if (!plan.isolated) {
    if (!existsSync(configFile(host))) await writeFile(configFile(host), '{}\n')
    return
  }
  const defaults = Object.entries(packageDefaults(engine)).filter(
    ([key]) =>
      !DISK_DEFAULTS.includes(key) &&
      (host.memoryBytes || host.cpus || !LIMIT_DEFAULTS.includes(key)) &&
      (plan.swarm || !SWARM_DEFAULTS.includes(key)),
  )
  const wanted = {
    settings: JSON.stringify(host.settings ?? {}),
    text: `${JSON.stringify({ ...Object.fromEntries(defaults), ...host.settings }, null, 2)}\n`,
  }
  const [file, copy] = [join(hostDir(host), 'etc/shoal/daemon.json'), join(hostDir(host), 'daemon.written.json')]
  const written =
    existsSync(copy) && existsSync(file) ? (JSON.parse(readFileSync(copy, 'utf8')) as typeof wanted) : null
  const isEdited = written?.settings === wanted.settings && written.text !== readFileSync(file, 'utf8')
  if (!isEdited && written?.text !== wanted.text) {
    await writeFile(file, wanted.text)
    await writeFile(copy, JSON.stringify(wanted))
  }
  if (!lstatSync(configFile(host), { throwIfNoEntry: false })) await symlink('etc/shoal/daemon.json', configFile(host))
}
