// Requests as the Engine API's routes make them. With a `caller`, they are those of that user.
import {
  AnySpec,
  type Caller,
  DeployedService,
  type Deployment,
  DeploymentOptions,
  DeployRequest,
  GetRequest,
  type NodeSpec,
  ObjectKind,
  RemoveRequest,
  type Service,
  type ServiceSpec,
  UpdateRequest,
  UserRole,
} from '#proto'
import { notFound, runAtOnce } from '../../../src/common/index.js'
import type { ServiceCondition } from '../../../src/common/rules/service-condition.js'
import { serviceCondition } from '../../../src/manager/derived-state/index.js'
import { isDeploying } from '../../../src/manager/objects/index.js'
import { pick } from '../../integration/operations/generator.js'
import { annotations, type ServiceOptions, serviceSpec } from '../../manager/support/service-spec.js'
import type { StepContext } from './contract.js'
import type { Host } from './model/host.js'
import type { Simulation } from './simulation.js'

/** In nanoseconds, as specifications have it. */
export const SECOND = 1e9

export { annotations, type ServiceOptions, serviceSpec }

export const imageOf = (spec: ServiceSpec | null | undefined): string => spec?.task?.container?.image ?? ''

export const withImage = (spec: ServiceSpec, image: string): ServiceSpec => ({
  ...spec,
  task: { ...spec.task!, container: { ...spec.task!.container!, image } },
})

export const deployer = (user: string, ...stacks: string[]): Caller => ({
  user,
  stacks,
  role: UserRole.DEPLOYER,
  address: '',
})

export const create = (sim: Simulation, spec: Partial<AnySpec>, caller?: Caller) =>
  sim.call(({ control }) => control.create({ spec: AnySpec.create(spec) }, caller))

export const createService = (sim: Simulation, name: string, options?: ServiceOptions, caller?: Caller) =>
  create(sim, { service: serviceSpec(name, options) }, caller)

export function requireService(sim: Simulation, name: string): Service {
  const service = sim.service(name)
  if (!service) throw notFound('serviceNotFound', `service ${name} not found`)
  return service
}

export const removeService = (sim: Simulation, name: string, caller?: Caller) =>
  sim.call(({ control }) =>
    control.remove(RemoveRequest.create({ kind: ObjectKind.KIND_SERVICE, id: requireService(sim, name).id }), caller),
  )

/** @param change of the specification, or the fields of a request without one, such as a rollback */
export const updateService = (
  sim: Simulation,
  name: string,
  change: ((spec: ServiceSpec) => ServiceSpec) | Partial<UpdateRequest>,
  caller?: Caller,
) =>
  sim.call(async ({ control }, signal) => {
    const kind = ObjectKind.KIND_SERVICE
    const { id, meta, spec } = (await control.get(GetRequest.create({ kind, reference: name }))).object!.service!
    signal.throwIfAborted()
    const fields = typeof change === 'function' ? { spec: AnySpec.create({ service: change(spec!) }) } : change
    return control.update(UpdateRequest.create({ kind, id, version: meta!.version, ...fields }), caller)
  })

export const updateNode = (sim: Simulation, { nodeId }: Pick<Host, 'nodeId'>, fields: Partial<NodeSpec>) =>
  sim.call(async ({ control }, signal) => {
    const kind = ObjectKind.KIND_NODE
    const { id, meta, spec } = (await control.get(GetRequest.create({ kind, reference: nodeId }))).object!.node!
    signal.throwIfAborted()
    return control.update(
      UpdateRequest.create({
        kind,
        id,
        version: meta!.version,
        spec: AnySpec.create({ node: { ...spec!, ...fields } }),
      }),
    )
  })

/** As `shoal stack deploy --prune`. Resolves at the commit that ends the deployment, with its result. */
export async function deployStack(
  sim: Simulation,
  stack: string,
  specs: readonly ServiceSpec[],
  fields: Partial<DeployRequest> = {},
): Promise<Deployment> {
  const id = fields.id ?? `deployment${sim.next('deployment')}`.padEnd(25, 'x')
  const services = specs.map((spec) => DeployedService.create({ spec }))
  const request = DeployRequest.create({
    id,
    stack,
    services,
    prune: true,
    options: DeploymentOptions.create(),
    ...fields,
  })
  let stop = (): void => {}
  const ended = new Promise<Deployment>((resolve) => {
    stop = sim.onCommit(({ events }) => {
      for (const { kind, object, action } of events)
        if (kind === 'deployment' && object.id === id && (action === 'remove' || !isDeploying(object))) resolve(object)
    })
  })
  return sim
    .call(({ features }) => features.stacks.deploy(request))
    .then(() => ended)
    .finally(stop)
}

export const conditionOf = (sim: Simulation, name: string): ServiceCondition =>
  runAtOnce(serviceCondition(sim.view(), requireService(sim, name)))

export const untilAvailable = (sim: Simulation, name: string): Promise<void> =>
  sim.until(`${name} is available`, () => conditionOf(sim, name).state === 'available', 300_000)

/** The host that the step is about: the leader, an end of a volume's move, its home, or any. */
export function victimOf({ sim, step, rng }: StepContext): Host {
  const volume = sim.view().byName('volume', step.victim)
  const [any, nodeId] = [pick(rng, sim.hosts), pick(rng, [volume?.home, volume?.move?.target ?? volume?.home])]
  const user = sim.containers().find(({ mounts }) => mounts.has(step.victim))
  const host = (step.victim === 'leader' ? sim.leader() : (sim.host(nodeId) ?? user?.host)) ?? any
  sim.log(`${step.name}: ${host.name}, ${step.durationS} s`)
  return host
}

/** Fails the run if a command has succeeded without its effect. */
export function expectEffect({ sim, step }: StepContext, hasEffect: unknown, otherwise: string): void {
  if (!hasEffect) sim.fail('command-effect', `${step.name} has succeeded, but ${otherwise}`)
}
