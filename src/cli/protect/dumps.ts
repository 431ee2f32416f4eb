// Translates `shoal protect --dump` into labels, and finds the databases that backups protect badly. Pure.
import { type DataStore, REDIS, storeOfDirectory, storeOfImage } from '../../common/rules/data-stores.js'
import { AUTO_DUMP, DUMP_LABEL, dumpCommandOf, parseCommand } from '../../common/rules/dumps.js'
import { shellWord } from '../../common/shell-word.js'
import type { Project, Service } from '../../compose/index.js'
import { isOneShot } from '../../compose/stack/index.js'
import { serviceKey, swarmServiceName } from '../../compose/translate/index.js'
import { checkFlag } from '../deploy/check-flag.js'
import { isProjectData } from '../deploy/data-group.js'
import { allServices, requireService } from './services.js'
import type { LabelEdit } from './shoal-file.js'

/** The edits of the file, a line of the summary for each dump, and the warnings for a project with backups. */
export interface DumpChanges {
  readonly edits: readonly LabelEdit[]
  readonly lines: readonly string[]
  /** The services that get a dump without a flag. */
  readonly defaults: readonly string[]
  readonly warnings: readonly string[]
  /** The warnings for a project with a standby. */
  readonly standbyWarnings: readonly string[]
}

export interface DumpProjects {
  readonly declared: Project
  /** The project with its mounts as volumes. */
  readonly classified: Project
  /** The names of the stack's services. The volumes that an image declares are known only for those. */
  readonly deployed: readonly string[]
  /** Whether the project gets its first backup schedule, which adds a dump to each database without the label. */
  readonly hasNewSchedule?: boolean
}

/** Returns the changes that the `--dump` flags ask for. @throws Exit for a flag whose dump could never be made */
export function dumpChanges(projects: DumpProjects, flags: readonly string[] = []): DumpChanges {
  const { declared } = projects
  const all = { ...declared, services: allServices(declared) }
  const isJob = (name: string): boolean =>
    isOneShot(all, name) || Boolean(all.services[name]!.deploy?.mode?.endsWith('-job'))
  const current = new Map(Object.entries(all.services).map(([name, s]) => [name, dumpCommandOf(s.deploy?.labels)]))
  const given = new Map<string, string>()
  for (const flag of flags)
    checkFlag('--dump', flag, () => {
      const [name = '', text] = flag.split(/=(.*)/s)
      const service = requireService(declared, name)
      const hasNoCommand = text === undefined ? !storeOf(service)?.directory : text.trim() === ''
      if (hasNoCommand)
        throw new Error(
          `give SERVICE=COMMAND, or ${name}=${AUTO_DUMP} if its image is built on the official one of PostgreSQL, MariaDB or MySQL`,
        )
      if (given.has(name)) throw new Error(`${name} has one dump: join its commands with &&`)
      const command = dumpCommandOf({ [DUMP_LABEL]: text ?? AUTO_DUMP })
      given.set(name, command)
      if (command === '') return
      if (!parseCommand(command)) throw new Error('give a shell command, or a JSON array of strings')
      if (isJob(name)) throw new Error('it is a job: name the service of the database')
      if (!mayHaveData(projects, name)) throw new Error(noDataText(projects, name))
    })
  const stores = Object.entries(declared.services).filter(([name]) => !isJob(name) && mayHaveData(projects, name))
  const hasLabel = (name: string): boolean => DUMP_LABEL in (all.services[name]!.deploy?.labels ?? {})
  const undecided = stores.filter(([name]) => !given.has(name) && !hasLabel(name))
  const services = Object.values(declared.services)
  const defaults = projects.hasNewSchedule
    ? undecided.filter(([, service]) => isDatabaseServer(service, services)).map(([name]) => name)
    : []
  for (const name of defaults) given.set(name, AUTO_DUMP)
  const commands = new Map([...current, ...given])
  return {
    defaults,
    edits: [...given]
      .filter(([name, command]) => command !== current.get(name) || !hasLabel(name))
      .map(([name, command]) => ({
        path: ['services', name, 'deploy', 'labels'],
        label: DUMP_LABEL,
        value: command || 'none',
      })),
    lines: [...commands].flatMap(([name, command]) =>
      command === ''
        ? []
        : `Dump:     of ${name} with each backup: ${command === AUTO_DUMP ? 'all databases' : command}`,
    ),
    warnings: undecided
      .filter(([name, service]) => storeOf(service)?.directory && !commands.get(name))
      .map(
        ([name]) =>
          `backups have the files of ${name}, but no dump that another major version could load: run "shoal protect --dump ${name}"`,
      ),
    standbyWarnings: stores
      .filter(([, service]) => storeOf(service) === REDIS && savesHourly(service))
      .map(
        ([name]) =>
          `${name} saves fewer than 100 changes only once an hour, so a failover can lack them: unless it is a cache, add "--appendonly yes" to its command. If it has data, first run "CONFIG SET appendonly yes" in it, or it starts empty`,
      ),
  }
}

/**
 * Returns the data store that a service runs, if it is a known one. An image that is built on an official one is
 * recognized by the directory of its data.
 */
function storeOf({ image, volumes = [] }: Service): DataStore | undefined {
  // Bitnami's images have other variables.
  if (/(^|\/)bitnami\w*\//.test(image ?? '')) return undefined
  const written = volumes.filter(({ read_only }) => !read_only)
  return storeOfImage(image) ?? written.map(({ target = '' }) => storeOfDirectory(target)).find(Boolean)
}

/**
 * Whether a service is the server of a database that `shoal.dump=auto` knows. A client or a backup tool may have the
 * same image, or mount the same directory.
 */
function isDatabaseServer(service: Service, all: readonly Service[]): boolean {
  if (!storeOf(service)?.directory) return false
  const directories = ({ volumes = [] }: Service): (string | undefined)[] =>
    volumes.filter(({ target = '', read_only }) => !read_only && storeOfDirectory(target)).map(({ source }) => source)
  const own = directories(service)
  const sharesDirectory = all.some((other) => other !== service && directories(other).some((s) => s && own.includes(s)))
  if (own.length > 0 && !sharesDirectory) return true
  const [program = '-'] = [service.entrypoint ?? [], service.command ?? []].flat()
  const runsServer = /^-|(^|\/)(postgres|mysqld|mariadbd|docker-entrypoint\.sh)(\s|$)/.test(program)
  const namesServer = Object.keys(service.environment ?? {}).some((name) =>
    /^(PG|POSTGRES_|MYSQL_|DB_)HOST$/.test(name),
  )
  return Boolean(storeOfImage(service.image)) && runsServer && !namesServer
}

/** Says why a service that mounts none of the project's data can have no dump, with the remedy. */
function noDataText({ declared }: DumpProjects, name: string): string {
  const outside = (declared.services[name]?.volumes ?? []).filter(
    ({ type, source = '', read_only }) => !read_only && (type === 'bind' || declared.volumes[source]?.external),
  )
  const { source } = outside.find(({ target = '' }) => storeOfDirectory(target)) ?? {}
  return source
    ? `${name} keeps its files in ${source}, which is outside the project's data: add --import ${shellWord(source)}`
    : `${name} mounts none of the project's data: name the service of the database, and add --import PATH if that keeps its files in an absolute path`
}

/** Whether a service mounts the project's data, or may do so by a VOLUME of its image. The deploy checks the latter. */
function mayHaveData({ declared, classified, deployed }: DumpProjects, name: string): boolean {
  const service = classified.services[serviceKey(declared, name)]
  // The mounts of a service in an inactive profile are checked by the deploy that has it.
  if (!service) return true
  const { volumes = [] } = service
  if (volumes.some(({ source = '' }) => isProjectData(classified.volumes[source] ?? {}))) return true
  const hasOtherData = volumes.some(({ target = '' }) => storeOfDirectory(target))
  return !hasOtherData && !deployed.includes(swarmServiceName(declared, name))
}

/** Whether Redis has its default persistence, as far as the Compose file shows. */
function savesHourly({ command, entrypoint, environment }: Service): boolean {
  const settings = [entrypoint ?? [], command ?? [], Object.values(environment ?? {})].flat().join(' ')
  return !/--appendonly[ "']+yes|--save\b|\.(conf|sh)\b/i.test(settings)
}
