// Draws projects, and the changes that a release makes to one.
import { intBetween, type Rng } from '../../../../src/common/index.js'
import { pick, shuffled } from '../../../integration/operations/generator.js'
import { GOOD_TAGS } from './containers.js'
import { OWN_VOLUME } from './model/stack.js'
import type { Labels, Project, ServiceDefinition } from './project.js'
import { EVERY_MINUTE } from './scheduled-updates.js'

export const chance = (rng: Rng, probability: number): boolean => rng.random() < probability

/** The mounts below /etc/app have configuration, and those below /data have data. STACK stands for the project's name. */
const CONFIGURATION_MOUNTS = [
  './site:/etc/app/site:ro',
  './site/assets:/etc/app/assets:ro',
  './site/media:/etc/app/site/media',
  './certs:/etc/app/certs:ro',
  './proxy.conf:/etc/app/proxy.conf:ro',
  './conf:/etc/app/conf',
  './conf:/etc/app/conf:ro',
  './conf/extra:/etc/app/extra',
  './app.conf:/etc/app/app.conf',
]
const ABSOLUTE_MOUNT = '/srv/STACK/db:/data/host'
const DATA_MOUNTS = [
  './data:/data/all',
  './data/db:/data/db',
  './data/db:/data/db',
  './data/db:/data/db:ro',
  './uploads:/data/uploads',
  './state.db:/data/state.db',
  'db:/data/named',
  'db:/data/named',
  `${OWN_VOLUME}:/data/index`,
  ABSOLUTE_MOUNT,
  '/data/cache',
]
/** Keys that the deploy translates, and that leave the files alone. */
const FURTHER_KEYS = [
  { healthcheck: { test: 'true', interval: '1s' } },
  { pull_policy: 'missing' },
  { networks: ['default'], hostname: 'app' },
  { tmpfs: ['/scratch'] },
  { stop_grace_period: '2s' },
]
const SERVERS = ['web', 'db', 'worker']

const targetOf = (mount: string): string => mount.split(':')[1] ?? mount

/** Adds a mount, in place of one with the same target. An anonymous volume is kept only for one task that lasts. */
function withMount(service: ServiceDefinition, mount: string): ServiceDefinition {
  if (!mount.includes(':') && (service.kind || service.replicas)) return service
  return {
    ...service,
    mounts: [...(service.mounts ?? []).filter((other) => targetOf(other) !== targetOf(mount)), mount],
  }
}

function drawService(
  rng: Rng,
  mounts: readonly string[],
  base: ServiceDefinition,
  mayBuild: boolean,
): ServiceDefinition {
  const order = chance(rng, 0.15) && !base.kind ? { order: 'start-first' } : {}
  // The default of 5 s would take most of the simulated time.
  const monitor = { update_config: { monitor: '1s', ...order }, rollback_config: { monitor: '1s' } }
  const more = {
    ...(!base.kind && chance(rng, 0.3) && pick(rng, FURTHER_KEYS)),
    ...(!base.kind && chance(rng, 0.8) && { deploy: monitor }),
  }
  // A service that sees its host keeps the project on one node. A deployer may not have one.
  if (mayBuild && 'tmpfs' in more) Object.assign(more, { pid: 'host' })
  const service: ServiceDefinition = {
    ...base,
    ...(mayBuild && chance(rng, 0.15) && { build: pick(rng, ['unnamed', 'named', 'published'] as const) }),
    ...(chance(rng, 0.6) && { env: true }),
    ...(chance(rng, 0.15) && { secret: true }),
    ...(chance(rng, 0.15) && { config: true }),
    ...(!base.kind && chance(rng, 0.15) && { replicas: 2 }),
    ...(Object.keys(more).length > 0 && { more }),
  }
  // Only `pull_policy: build` builds an image that the registry has.
  if (service.build === 'published' && 'pull_policy' in more) Object.assign(more, { pull_policy: 'build' })
  return mounts.filter(() => chance(rng, 0.85)).reduce(withMount, service)
}

/** Gives a service the project's shared image, and the schema. `web` builds an image that is built. */
function withImage(name: string, service: ServiceDefinition, image: 'pulled' | 'built'): ServiceDefinition {
  const { build: _build, more: { pull_policy: _policy, ...more } = {}, ...rest } = service
  return {
    ...rest,
    image,
    schema: true,
    ...(image === 'built' && name === 'web' && { build: 'named' }),
    ...(Object.keys(more).length > 0 && { more }),
  }
}

/** The flags of `protect` that deploy each new image within a minute. */
export const SCHEDULE_FLAGS = `--size 512M --updates ${EVERY_MINUTE} --min-age 0`

/** The flags of `shoal protect` for the setting `updates`. A schedule needs restore points. */
export const drawUpdates = (rng: Rng): string =>
  pick(rng, ['--updates notify', '--updates none', SCHEDULE_FLAGS, SCHEDULE_FLAGS])

const forStack = (mount: string, stack: string): string => mount.replace('STACK', stack)

/** The services draw from a few mounts, so that they share most of them. A deployer's project needs no admin. */
export function drawProject(rng: Rng, name: string, { isOfDeployer }: { readonly isOfDeployer: boolean }): Project {
  const some = (all: readonly string[]): string[] => shuffled(rng, all).slice(0, intBetween(rng, 1, 3))
  // Many projects have a directory of configuration without :ro, and some have no volume at all.
  const usual = chance(rng, 0.6) ? ['./conf:/etc/app/conf'] : []
  const drawn = chance(rng, 0.25)
    ? [...some(CONFIGURATION_MOUNTS.filter((mount) => mount.endsWith(':ro'))), ABSOLUTE_MOUNT]
    : [...some(CONFIGURATION_MOUNTS), ...usual, ...some(DATA_MOUNTS)]
  const mounts = drawn.map((mount) => forStack(mount, name))
  const draw = (base: ServiceDefinition): ServiceDefinition => drawService(rng, mounts, base, !isOfDeployer)
  const services: Record<string, ServiceDefinition> = {}
  const image = chance(rng, 0.6) && (isOfDeployer ? 'pulled' : pick(rng, ['pulled', 'built'] as const))
  if (chance(rng, image ? 0.8 : 0.3)) services.migrate = draw({ kind: 'job' })
  for (const server of SERVERS.slice(0, pick(rng, [1, 2, 2, 3]))) {
    const earlier = Object.keys(services)
    services[server] = draw(
      earlier.length > 0 && chance(rng, services.migrate ? 0.9 : 0.5) ? { dependsOn: pick(rng, earlier) } : {},
    )
  }
  for (const [key, service] of Object.entries(services))
    if (image && key !== 'db') services[key] = withImage(key, service, image)
  if (chance(rng, 0.3)) services.seed = { kind: 'job', profile: 'setup', env: true }
  if (chance(rng, 0.15)) services.report = draw({ kind: 'scheduled job' })
  if (!isOfDeployer && chance(rng, 0.4)) services.dns = { kind: 'address job', env: true }
  const labels: Labels = isOfDeployer || chance(rng, 0.5) ? { 'shoal.size': '256M' } : { 'shoal.group': 'none' }
  return { name, services, volumes: { [OWN_VOLUME]: { labels } } }
}

/** Changes one service of a project. */
export function withService(
  project: Project,
  name: string,
  change: (service: ServiceDefinition) => ServiceDefinition,
): Project {
  return { ...project, services: { ...project.services, [name]: change(project.services[name] ?? {}) } }
}

/** Draws a change of a project: another image, another mount or mode, or a service more or less. */
export function drawChange(rng: Rng, project: Project): Project {
  const names = Object.keys(project.services)
  const name = pick(rng, names)
  const { kind, profile, mounts = [] } = project.services[name]!
  const used = Object.values(project.services).flatMap((service) => service.mounts ?? [])
  const kinds =
    kind === 'address job' || profile
      ? ['image']
      : ['image', 'image', 'mount', 'mount', 'unmount', 'mode', 'add', 'remove']
  const mount = pick(rng, mounts) ?? ''
  switch (pick(rng, kinds)) {
    case 'mount':
      return withService(project, name, (s) =>
        withMount(s, forStack(pick(rng, [...CONFIGURATION_MOUNTS, ...DATA_MOUNTS]), project.name)),
      )
    case 'unmount':
      return withService(project, name, (s) => ({ ...s, mounts: mounts.filter((other) => other !== mount) }))
    case 'mode':
      if (!mount.startsWith('./')) break
      return withService(project, name, (s) => withMount(s, mount.endsWith(':ro') ? mount.slice(0, -3) : `${mount}:ro`))
    case 'add': {
      const added = [...SERVERS, 'migrate'].find((other) => !names.includes(other))
      if (!added) break
      const service = drawService(rng, used, added === 'migrate' ? { kind: 'job' } : {}, false)
      const image = added !== 'db' && project.services.web?.image
      return withService(project, added, () => (image ? withImage(added, service, image) : service))
    }
    case 'remove':
      if (name === 'web') break
      return {
        ...project,
        services: Object.fromEntries(Object.entries(project.services).filter(([other]) => other !== name)),
      }
  }
  return withService(project, name, (service) => ({ ...service, tag: pick(rng, GOOD_TAGS) }))
}
