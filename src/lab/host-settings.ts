import { existsSync, lstatSync, readFileSync, realpathSync } from 'node:fs'
import { mkdir, symlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { atLeast } from '../common/version-order.js'
import { hostDir, type LabHost, type LabPlan } from './plan.js'

type Settings = Readonly<Record<string, unknown>>

/** The settings of the first packages, which have no copy of them beside the daemon. */
const FIRST_DEFAULTS = {
  'live-restore': true,
  'log-driver': 'json-file',
  'log-opts': { 'max-size': '20m', 'max-file': '5' },
}
/** The first release that removes images and reserves resources by default. */
const BUILT_IN_SINCE = '0.8'

/** Returns the directory of an engine's checkout or installation. */
const topOf = (engine: string): string => join(existsSync(engine) ? realpathSync(engine) : engine, '../..')

/**
 * Returns the settings that turn off what needs resources of the host's own. Hosts share the machine's disk, whose usage
 * says nothing about their images. Only a host with a CPU or memory limit can reserve a part of it.
 */
const sharedResourceSettings = ({ memoryBytes, cpus }: LabHost): Settings => ({
  'image-gc-threshold': 0,
  ...(!memoryBytes && !cpus && { 'system-reserved': 'off' }),
})

/** Whether an engine has those features on by default. Any other engine may refuse their keys. */
function hasBuiltInDefaults(engine: string): boolean {
  const file = join(topOf(engine), 'build/src/version.json')
  const { version } = (existsSync(file) ? JSON.parse(readFileSync(file, 'utf8')) : {}) as { version?: string }
  return atLeast(version ?? '0', BUILT_IN_SINCE)
}

/** The daemon.json that an engine's own package installs. An engine refuses keys of later versions. */
function packageDefaults(engine: string): Settings {
  if (!existsSync(engine)) return {}
  const top = topOf(engine)
  const file = join(top, 'packaging/daemon.json')
  if (existsSync(file)) return JSON.parse(readFileSync(file, 'utf8')) as Settings
  return existsSync(join(top, 'build/src/daemon')) ? FIRST_DEFAULTS : {}
}

/** Returns the settings that a host begins with. It lacks those among `flags`, since the daemon refuses a setting in both. */
function defaultSettings(plan: LabPlan, host: LabHost, engine: string, flags: readonly string[]): Settings {
  const off = sharedResourceSettings(host)
  const packaged = Object.entries(plan.isolated ? packageDefaults(engine) : {}).filter(([key]) => !(key in off))
  const all = [...packaged, ...Object.entries(hasBuiltInDefaults(engine) ? off : {})]
  return Object.fromEntries(all.filter(([key]) => !flags.some((flag) => flag.split('=')[0] === `--${key}`)))
}

/** The file that a host's daemon reads. On an isolated host it is a link to its /etc/shoal/daemon.json. */
export const configFile = (host: LabHost): string => join(hostDir(host), 'daemon.json')

/**
 * Writes a host's daemon.json. As with a package upgrade, new defaults do not replace a file that the user has edited.
 * Different `settings` do.
 */
export async function writeSettings(
  plan: LabPlan,
  host: LabHost,
  engine: string,
  flags: readonly string[],
): Promise<void> {
  await mkdir(hostDir(host), { recursive: true })
  const defaults = defaultSettings(plan, host, engine, flags)
  if (!plan.isolated) {
    if (!existsSync(configFile(host))) await writeFile(configFile(host), `${JSON.stringify(defaults)}\n`)
    return
  }
  const wanted = {
    settings: JSON.stringify(host.settings ?? {}),
    text: `${JSON.stringify({ ...defaults, ...host.settings }, null, 2)}\n`,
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
