// Clusters of varied shape, on which a forecast is compared with the failure.
import {
  EndpointSpec,
  Mount,
  MountType,
  NodeAvailability,
  Placement,
  PortConfig,
  PublishMode,
  ResourceRequirements,
  Resources,
  RestartCondition,
  RestartPolicy,
} from '#proto'
import { intBetween, type Rng } from '../../../../src/common/index.js'
import { pick, shuffled } from '../../../integration/operations/generator.js'
import { createService, type ServiceOptions, updateNode } from '../commands.js'
import type { Simulation } from '../simulation.js'
import { FAILOVER_LABELS } from '../workloads/failover.js'

export const TOPOLOGIES = ['m1 m2 m3', 'm1 m2 m3 w1', 'm1 m2 m3 w1 w2', 'm1 w1 w2', 'm1 w1 w2 w3']
export const FOR_EVER_MS = 86_400_000
const DIGEST = `sha256:${'a'.repeat(64)}`
const LOCAL_IMAGE = 'local:1'

export const reserving = (gib: number): ResourceRequirements =>
  ResourceRequirements.create({ reservations: Resources.create({ memoryBytes: gib * 2 ** 30 }) })

/** Puts the image on all hosts. Simulated hosts report none as a registry's. */
export function distribute(sim: Simulation, image: string, startMs = 500): void {
  sim.images.set(image, { digest: DIGEST, startMs })
  for (const host of sim.hosts) host.images.add(image)
}

type Shape = (given: { rng: Rng; name: string; host: string; previous: string }) => ServiceOptions

const placed = (fields: Partial<Placement>): ServiceOptions => ({ task: { placement: Placement.create(fields) } })
const mounting = (fields: Partial<Mount>): ServiceOptions => ({
  container: { mounts: [Mount.create({ target: '/data', ...fields })] },
})
const publishing = (publishedPort: number, publishMode: PublishMode): ServiceOptions => ({
  spec: {
    endpoint: EndpointSpec.create({ ports: [PortConfig.create({ targetPort: 80, publishedPort, publishMode })] }),
  },
})

const SHAPES: Readonly<Record<string, Shape>> = {
  single: () => ({}),
  published: () => publishing(0, PublishMode.INGRESS),
  replicas: ({ rng }) => ({ replicas: intBetween(rng, 2, 4) }),
  limited: () => ({ replicas: 2, ...placed({ maxReplicas: 1 }) }),
  constrained: ({ rng, host }) => placed({ constraints: [`node.hostname${pick(rng, ['==', '!='])}${host}`] }),
  global: ({ rng, host }) => ({
    mode: { global: {} },
    ...placed({ constraints: pick(rng, [[], [`node.hostname==${host}`]]) }),
  }),
  port: ({ rng }) => ({ replicas: intBetween(rng, 1, 2), ...publishing(8080, PublishMode.HOST) }),
  restart: ({ rng }) => ({
    task: {
      restart: RestartPolicy.create({
        condition: pick(rng, [RestartCondition.RESTART_NONE, RestartCondition.RESTART_ON_FAILURE]),
        maxAttempts: 1,
        delay: 60e9,
      }),
    },
  }),
  affinity: ({ rng, previous }) => ({
    labels: previous ? { [`shoal.placement.${pick(rng, ['with', 'avoid'])}`]: previous } : {},
  }),
  volume: ({ name }) => ({ volumes: [name] }),
  members: ({ name }) => ({
    replicas: 3,
    volumes: [`${name}{{.Task.Slot}}`],
    labels: { 'shoal.min-available': 'majority' },
  }),
  standby: ({ name }) => ({ volumes: [name], volumeLabels: { 'shoal.size': '1G', 'shoal.standby': '10s' } }),
  armed: ({ name }) => ({ volumes: [name], volumeLabels: FAILOVER_LABELS }),
  waiting: ({ name }) => ({ volumes: [name], volumeLabels: { ...FAILOVER_LABELS, 'shoal.failover.after': '1m' } }),
  group: ({ name }) => ({
    volumes: [`${name}a`, `${name}b`],
    volumeLabels: { ...FAILOVER_LABELS, 'shoal.group': name },
  }),
  bind: () => mounting({ type: MountType.BIND, bindCreateMountpoint: true, source: '/srv/data' }),
  anonymous: () => mounting({ type: MountType.VOLUME }),
  image: ({ name }) => ({ image: `${name}-${LOCAL_IMAGE}` }),
  domain: ({ name }) => ({
    replicas: 2,
    labels: { 'shoal.domain': `${name.replace('_', '-')}.example.com`, 'shoal.domain.tls': 'none' },
  }),
}

/** Creates 5 to 10 services on hosts of 16 GiB. In some clusters a node is then drained, paused or down. */
export async function generateCluster(sim: Simulation, rng: Rng): Promise<void> {
  distribute(sim, 'quick:1')
  distribute(sim, 'slow:1', 15_000)
  const anyHost = (): string => pick(rng, sim.hosts).name
  const constraints = pick(rng, [[], [`node.hostname==${anyHost()}`]])
  await sim.call(({ features }) => features.gateway.enable((spec) => ({ ...spec, constraints }), ''))
  const sizes = pick(rng, [[0], [0, 1, 2, 4], [2, 3, 5, 7], [0, 4, 6, 9]])
  const shapes = shuffled(rng, [...Object.keys(SHAPES), 'single', 'single', 'published', 'port', 'armed'])
  let previous = ''
  for (const [i, shape] of shapes.slice(0, intBetween(rng, 5, 10)).entries()) {
    const name = `${pick(rng, ['shop_', 'blog_', 'wiki_', ''])}${shape}${i}`
    const options = SHAPES[shape]!({ rng, name, host: anyHost(), previous })
    if (options.image) sim.images.set(options.image, { digest: DIGEST })
    const task = { ...options.task, resources: reserving(pick(rng, sizes)) }
    await createService(sim, name, { image: pick(rng, ['quick:1', 'quick:1', 'slow:1']), ...options, task })
    previous = name
  }
  await sim.clock.sleep(10_000)
  void sim.takeDown('registry', FOR_EVER_MS)
  const last = sim.hosts.at(-1)!
  const state = intBetween(rng, 0, 9)
  if (state === 0) void last.powerOff(FOR_EVER_MS)
  else if (state < 3)
    await updateNode(sim, last, { availability: state === 1 ? NodeAvailability.DRAIN : NodeAvailability.PAUSE })
  await sim.clock.sleep(state < 2 ? 70_000 : 10_000)
}
