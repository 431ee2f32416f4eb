// The images and containers of the generated projects.
import type { Behaviour, Container } from '../model/container.js'
import type { Simulation } from '../simulation.js'
import { BAD_TAGS, BROKEN, CONFIGURATION, PROJECT_NAMES, publishedName, REPOSITORY, SERVER_COMMAND } from './project.js'

/** The tags of `REPOSITORY` whose containers start. */
export const GOOD_TAGS = ['1', '2', '3', '4']
/** The command of a one-off container. */
export const ONE_OFF_COMMAND = 'sleep 1d'

export function publishImages(sim: Simulation): void {
  for (const tag of GOOD_TAGS) sim.registry.publish(`${REPOSITORY}:${tag}`, { files: { '/VERSION': tag } })
  sim.registry.publish(`${REPOSITORY}:no-shell`, { files: { '/VERSION': 'no-shell' }, behaviour: BAD_TAGS['no-shell'] })
  for (const project of PROJECT_NAMES)
    sim.registry.publish(publishedName(project), { files: { '/app/stale': 'pushed' } })
  sim.programs.push(behaviourOf)
}

/** What the command in compose.yaml does. */
function behaviourOf(container: Container): Behaviour | undefined {
  const { command, files } = container
  if (!command.includes('sh')) return undefined
  const paths = CONFIGURATION.flatMap((directory) => files.list(directory).map((name) => `${directory}/${name}`))
  if ([versionOf(container), ...paths.map((path) => files.readBytes(path))].some((text) => text?.includes(BROKEN)))
    return { runMs: 100, exitCode: 1 }
  return command.at(-1)!.endsWith(SERVER_COMMAND) ? undefined : { runMs: 100 }
}

export const versionOf = ({ env }: Container): string =>
  env.find((variable) => variable.startsWith('VERSION='))?.slice('VERSION='.length) ?? ''

const isOneOff = ({ command }: Container): boolean =>
  command.join(' ').endsWith(ONE_OFF_COMMAND) && !command.includes('sh')

/** The running containers of a service's tasks. */
export const taskContainers = (sim: Simulation, service: string): Container[] =>
  sim.containers(service).filter((container) => !isOneOff(container))

/** The running containers of `service run` and `compose run`. */
export const oneOffContainers = (sim: Simulation, stack: string): Container[] => [
  ...sim.containers().filter((c) => isOneOff(c) && c.service.replace(/_[^_]+$/, '') === stack),
  ...composeContainers(sim, stack).filter(isOneOff),
]

/** The running containers of `compose up` and `compose run`. */
export const composeContainers = (sim: Simulation, project: string, service?: string): Container[] =>
  sim
    .standaloneContainers()
    .filter(({ labels }) => labels['com.docker.compose.project'] === project)
    .filter((c) => !service || (c.labels['com.docker.compose.service'] === service && !isOneOff(c)))
