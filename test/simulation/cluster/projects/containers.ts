// The images and containers of the projects that project.ts describes.
import type { Behaviour, Container } from '../model/container.js'
import type { Simulation } from '../simulation.js'
import { BROKEN, CONFIGURATION, REPOSITORY, SERVER_COMMAND } from './project.js'

/** The tags of `REPOSITORY` whose containers start. Those of the tag no-shell do not. */
const GOOD_TAGS = ['1', '2', '3', '4']
/** The command of a one-off container. */
export const ONE_OFF_COMMAND = 'sleep 1d'

export function publishImages(sim: Simulation): void {
  for (const tag of GOOD_TAGS) sim.registry.publish(`${REPOSITORY}:${tag}`, { files: { '/VERSION': tag } })
  sim.registry.publish(`${REPOSITORY}:no-shell`, { files: { '/VERSION': 'no-shell' }, behaviour: { failure: 'start' } })
  sim.programs.push(behaviourOf)
}

/** What the command in compose.yaml does. */
function behaviourOf(container: Container): Behaviour | undefined {
  const { command, files } = container
  if (!command.includes('sh')) return undefined
  const paths = CONFIGURATION.flatMap((directory) => files.list(directory).map((name) => `${directory}/${name}`))
  const texts = [versionOf(container), ...paths.map((path) => files.readBytes(path))]
  if (texts.some((text) => text?.includes(BROKEN))) return { runMs: 100, exitCode: 1 }
  return command.at(-1)!.endsWith(SERVER_COMMAND) ? undefined : { runMs: 100, exitCode: 0 }
}

export const versionOf = ({ env }: Pick<Container, 'env'>): string =>
  env.find((variable) => variable.startsWith('VERSION='))?.slice('VERSION='.length) ?? ''

const isOneOff = ({ command }: Container): boolean =>
  command.join(' ').endsWith(ONE_OFF_COMMAND) && !command.includes('sh')

/** The running containers of a service's tasks. */
export const taskContainers = (sim: Simulation, service: string): Container[] =>
  sim.containers(service).filter((container) => !isOneOff(container))

/** The running containers of `service run` and `compose run`. */
export const oneOffContainers = (sim: Simulation, stack: string): Container[] => [
  ...sim.containers().filter((c) => isOneOff(c) && c.service.replace(/_[^_]+$/, '') === stack),
  ...sim.standaloneContainers().filter((c) => isOneOff(c) && c.labels['com.docker.compose.project'] === stack),
]
