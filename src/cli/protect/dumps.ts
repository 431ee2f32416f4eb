// Translates `shoal protect --dump` into labels. Pure.
import { DUMP_LABEL, dumpCommandOf, parseCommand } from '../../common/rules/dumps.js'
import type { Project } from '../../compose/index.js'
import { isOneShot } from '../../compose/stack/index.js'
import { checkFlag } from '../deploy/check-flag.js'
import { isProjectData } from '../deploy/data-group.js'
import type { LabelEdit } from './shoal-file.js'

/** The edits of the file, and a line of the summary for each dump. */
export interface DumpChanges {
  readonly edits: readonly LabelEdit[]
  readonly lines: readonly string[]
}

/** `deployed` is the project with its mounts as volumes. @throws Exit for a flag whose dump could never be made */
export function dumpChanges(declared: Project, deployed: Project, flags: readonly string[] = []): DumpChanges {
  const all = { ...declared, services: { ...declared.disabled, ...declared.services } }
  const current = new Map(Object.entries(all.services).map(([name, s]) => [name, dumpCommandOf(s.deploy?.labels)]))
  const given = new Map<string, string>()
  for (const flag of flags)
    checkFlag('--dump', flag, () => {
      const [name = '', text = ''] = flag.split(/=(.*)/s)
      if (text.trim() === '') throw new Error(`give SERVICE=COMMAND, such as 'db=pg_dump -U postgres postgres'`)
      if (!current.has(name))
        throw new Error(`no such service: the project has ${[...current.keys()].sort().join(', ')}`)
      if (given.has(name)) throw new Error(`${name} has one dump: join its commands with &&`)
      const command = dumpCommandOf({ [DUMP_LABEL]: text })
      given.set(name, command)
      if (command === '') return
      if (!parseCommand(command)) throw new Error('give a shell command, or a JSON array of strings')
      if (isOneShot(all, name) || all.services[name]!.deploy?.mode?.endsWith('-job'))
        throw new Error('it is a job: name the service of the database')
      // The mounts of a service in an inactive profile are checked by the deploy that has it.
      const service = deployed.services[name]
      if (service && !service.volumes?.some(({ source = '' }) => isProjectData(deployed.volumes[source] ?? {})))
        throw new Error(`${name} mounts none of the project's data: name the service of the database`)
    })
  return {
    edits: [...given]
      .filter(([name, command]) => command !== current.get(name))
      .map(([name, command]) => ({
        path: ['services', name, 'deploy', 'labels'],
        label: DUMP_LABEL,
        value: command || null,
      })),
    lines: [...new Map([...current, ...given])].flatMap(([name, command]) =>
      command === '' ? [] : `Dump:     of ${name} with each backup: ${command}`,
    ),
  }
}
