// The images and containers of the generated projects.
import type { Digest } from '../../../../src/runtime/index.js'
import type { Behaviour, Container } from '../model/container.js'
import type { Simulation } from '../simulation.js'
import { JobRuns, releaseOf } from './migrations.js'
import { FIRST_RELEASE } from './model/images.js'
import {
  BAD_TAGS,
  BROKEN,
  CONFIGURATION,
  PROJECT_NAMES,
  publishedName,
  pulledName,
  RELEASE_FILE,
  REPOSITORY,
  SERVER_COMMAND,
} from './project.js'

/** The tags of `REPOSITORY` whose containers start. */
export const GOOD_TAGS = ['1', '2', '3', '4']
/** The command of a one-off container. */
export const ONE_OFF_COMMAND = 'sleep 1d'

export function publishImages(sim: Simulation): void {
  for (const tag of GOOD_TAGS) sim.registry.publish(`${REPOSITORY}:${tag}`, { files: { '/VERSION': tag } })
  sim.registry.publish(`${REPOSITORY}:no-shell`, { files: { '/VERSION': 'no-shell' }, behaviour: BAD_TAGS['no-shell'] })
  for (const project of PROJECT_NAMES)
    sim.registry.publish(publishedName(project), { files: { '/app/stale': 'pushed' } })
  for (const project of PROJECT_NAMES) sim.state(ImageReleases).publish(project, FIRST_RELEASE)
  sim.programs.push(behaviourOf)
}

/** The releases of the shared images: those in the registry, and the built ones that have had a container. */
export class ImageReleases {
  /** The release in each image, by the digest of the image or of its index. */
  readonly #releases = new Map<string, string>()
  /** The images of the last index of each project and release, by architecture. */
  readonly #indexes = new Map<string, Record<string, Digest>>()

  constructor(private readonly sim: Simulation) {}

  /** The release of an image, as a service names it. */
  of(image: string): string | undefined {
    return this.#releases.get(image.split('@')[1] ?? '')
  }

  /** Moves a project's tag to a release, which may be an earlier one. `platform` is added to its index. */
  publish(project: string, release: string, platform?: string): void {
    const { registry } = this.sim
    const [name, key] = [pulledName(project), `${project} ${release}`]
    const amd64 =
      this.#indexes.get(key)?.amd64 ?? registry.publish(name, { files: { [`/app/${RELEASE_FILE}`]: release } })
    // No host has the other architecture, so its image can be the same.
    const index = { ...this.#indexes.get(key), amd64, ...(platform && { [platform]: amd64 }) }
    this.#indexes.set(key, index)
    for (const digest of [amd64, registry.publishIndex(name, index)]) this.#releases.set(digest, release)
  }

  noteStart(container: Container): void {
    const [digest, release] = [container.image.split('@')[1], releaseOf(container)]
    if (digest && release) this.#releases.set(digest, release)
  }
}

/** What the command in compose.yaml does. */
function behaviourOf(container: Container): Behaviour | undefined {
  const { command, files } = container
  if (!command.includes('sh')) return undefined
  const paths = CONFIGURATION.flatMap((directory) => files.list(directory).map((name) => `${directory}/${name}`))
  const texts = [versionOf(container), ...paths.map((path) => files.readBytes(path))]
  const isBroken = texts.some((text) => text?.includes(BROKEN))
  const { sim } = container.host
  sim.state(ImageReleases).noteStart(container)
  if (!command.at(-1)!.endsWith(SERVER_COMMAND)) return sim.state(JobRuns).start(container, { isBroken })
  return isBroken ? { runMs: 100, exitCode: 1 } : undefined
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
