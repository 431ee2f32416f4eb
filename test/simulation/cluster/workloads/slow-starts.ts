// Services with a domain and no health check, whose port opens late or never.
import { ComposeOptions, type Deployment, DeploymentOptions, DeploymentState, HostOptions } from '#proto'
import { conflict } from '../../../../src/common/index.js'
import { isRunning, serves } from '../../../../src/manager/objects/index.js'
import { pick } from '../../../integration/operations/generator.js'
import { deployStack, imageOf, type ServiceOptions, serviceSpec } from '../commands.js'
import type { Workload } from '../contract.js'
import type { Simulation } from '../simulation.js'
import { gateway } from './gateway.js'
import { eventCheck } from './tasks.js'

export const NEVER = Number.POSITIVE_INFINITY
/** The first is deployed as by `shoal deploy`, the second as by `stack deploy`. */
const PROJECT_NAMES = ['slow', 'plain'] as const

/** What marks a service of `shoal deploy`. */
export const OF_PROJECT = { host: HostOptions.create({ compose: ComposeOptions.create() }) }

/** Deploys STACK_web with a new image that listens after this time. */
export function deploySlow(
  sim: Simulation,
  stack: (typeof PROJECT_NAMES)[number],
  listenMs: number,
  { timeoutMs, labels, ...options }: ServiceOptions & { readonly timeoutMs?: number } = {},
): Promise<Deployment> {
  const image = `slow:${sim.next('slow release')}`
  sim.images.set(image, { listenMs })
  sim.log(`${image} listens after ${listenMs} ms`)
  const spec = serviceSpec(`${stack}_web`, {
    image,
    labels: { 'shoal.domain': `${stack}.internal`, ...labels },
    container: stack === 'slow' ? OF_PROJECT : {},
    ...options,
  })
  return deployStack(sim, stack, [spec], {
    options: DeploymentOptions.create({ rollbackOnFailure: true, timeoutMs: timeoutMs ?? null }),
  })
}

const neverListens = (sim: Simulation, image: string): boolean => sim.images.get(image)?.listenMs === NEVER

export const slowStarts: Workload = {
  needs: [gateway],
  setUp: async (sim) => void (await Promise.all(PROJECT_NAMES.map((stack) => deploySlow(sim, stack, 0)))),
  actions: [
    {
      name: 'deploy slow start',
      async run({ sim, rng }) {
        const { state, error } = await deploySlow(sim, pick(rng, PROJECT_NAMES), pick(rng, [2000, 20_000, 45_000]))
        if (/accept connections/.test(error)) sim.fail('slow-start', `a slow start has failed its deploy: ${error}`)
        if (state !== DeploymentState.DEPLOYMENT_SUCCEEDED) throw conflict('deployFailed', error)
      },
    },
    {
      name: 'deploy closed port',
      async run({ sim, rng }) {
        const stack = pick(rng, PROJECT_NAMES)
        const { state, error } = await deploySlow(sim, stack, NEVER, { timeoutMs: 60_000 })
        if (stack === 'slow' && state === DeploymentState.DEPLOYMENT_SUCCEEDED)
          sim.fail('slow-start', 'a deploy has succeeded with a port that never opens')
        if (stack === 'plain' && /accept connections/.test(error))
          sim.fail('slow-start', `stack deploy has waited for a port: ${error}`)
      },
    },
  ],
  checks: [
    eventCheck('slow-start', function* ({ kind, object }, sim) {
      if (kind === 'service' && object.spec?.annotations?.name === 'slow_web')
        if (neverListens(sim, imageOf(object.stableSpec))) yield 'a release that never listens has become stable'
      if (kind !== 'task' || !object.status?.listening) return
      const service = sim.view().get('service', object.serviceId)
      const container = sim.host(object.nodeId)?.containers.get(object.id)
      if (service && container && serves(object, service) && sim.time.now < container.listensFromMs)
        yield `a task of ${container.service} serves before it listens`
    }),
    {
      name: 'slow-start',
      end(sim, fail) {
        for (const { task, service, listensFromMs } of PROJECT_NAMES.flatMap((stack) =>
          sim.containers(`${stack}_web`),
        )) {
          const stored = sim.view().get('task', task.id)
          if (
            listensFromMs < sim.time.now - 10_000 &&
            stored &&
            isRunning(stored) &&
            !serves(stored, sim.service(service)!)
          )
            fail(`a task of ${service} listens, but does not serve`)
        }
      },
    },
  ],
  explains: (sim, { kind, subject }) =>
    kind === 'tasks_missing' &&
    PROJECT_NAMES.some((stack) => subject.name === `${stack}_web`) &&
    [...sim.images.values()].some(({ listenMs = 0 }) => listenMs > 10_000),
}
