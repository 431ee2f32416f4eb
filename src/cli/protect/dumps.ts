// Translates `shoal protect --dump` into labels. Pure.
import { AUTO_DUMP, DUMP_LABEL, dumpCommandOf, parseCommand } from '../../common/rules/dumps.js'
import { checkFlag } from '../deploy/check-flag.js'
import {
  type DumpProjects,
  isDatabaseServer,
  mayHaveData,
  missingDumpWarnings,
  noDataText,
  runsAsJob,
  storeOf,
} from '../deploy/databases.js'
import { allServices, requireService } from './services.js'
import type { LabelEdit } from './shoal-file.js'

/** The edits of the file, a line of the summary for each dump, and the warnings for a project with backups. */
export interface DumpChanges {
  readonly edits: readonly LabelEdit[]
  readonly lines: readonly string[]
  /** The services that get a dump without a flag. */
  readonly defaults: readonly string[]
  readonly warnings: readonly string[]
}

export interface ScheduledProjects extends DumpProjects {
  /** Whether the project gets its first backup schedule, which adds a dump to each database without the label. */
  readonly hasNewSchedule?: boolean
}

/** Returns the changes that the `--dump` flags ask for. @throws Exit for a flag whose dump could never be made */
export function dumpChanges(projects: ScheduledProjects, flags: readonly string[] = []): DumpChanges {
  const { declared } = projects
  const all = { ...declared, services: allServices(declared) }
  const isJob = (name: string): boolean => runsAsJob(all, name)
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
    warnings: missingDumpWarnings(
      projects,
      Object.keys(declared.services).filter((name) => !given.has(name)),
    ),
  }
}
