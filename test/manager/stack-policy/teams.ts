// The control API of a cluster on the fake clock, for the deployers of several stacks.
import { AnySpec, Caller, type Service, type ServiceSpec, UpdateGrantsRequest, UpdateRequest, UserRole } from '#proto'
import { serviceSpecFrom } from '../../../src/api/convert/service.js'
import { STACK_LABEL } from '../../../src/common/index.js'
import { ServiceControl } from '../../../src/manager/control/services.js'
import { ADMISSIONS } from '../../../src/manager/features.js'
import { stackOf } from '../../../src/manager/objects/index.js'
import { updateGrants } from '../../../src/manager/stack-policy/grants.js'
import type { TestCluster } from '../support/cluster.js'

export const deployerOf = (stack: string): Caller =>
  Caller.create({ user: stack, role: UserRole.DEPLOYER, stacks: [stack] })

/** Fields as the Engine API has them. */
export interface Parts {
  readonly replicas?: number
  readonly mode?: object
  readonly labels?: object
  readonly task?: object
  readonly container?: object
}

/** A service of the stack that its name begins with. */
export const specOf = (Name: string, { replicas = 1, mode, labels, task, container }: Parts = {}): ServiceSpec =>
  serviceSpecFrom(
    {
      Name,
      Labels: { [STACK_LABEL]: Name.split('_')[0]!, ...labels },
      Mode: mode ?? { Replicated: { Replicas: replicas } },
      TaskTemplate: { ContainerSpec: { Image: 'nginx', ...container }, ...task },
    },
    '',
  )

export const controlOf = (c: TestCluster): ServiceControl => new ServiceControl(c.store, c.clock, ADMISSIONS)

export const serviceNamed = (c: TestCluster, name: string): Service => c.store.view().byName('service', name)!

/** Creates or updates the service, by default as the deployer of its stack. Returns the warnings. */
export async function put(
  c: TestCluster,
  spec: ServiceSpec,
  caller: Caller | null = deployerOf(stackOf(spec)),
): Promise<string[]> {
  const old = c.store.view().byName('service', spec.annotations!.name)
  const { warnings } = await (old
    ? controlOf(c).update(
        UpdateRequest.create({ id: old.id, version: old.meta!.version, spec: AnySpec.create({ service: spec }) }),
        caller,
      )
    : controlOf(c).create(spec, caller))
  await c.clock.advance(6000)
  return warnings
}

export const allow = (c: TestCluster, stack: string, kind: string, value: string): Promise<unknown> =>
  c.store.update((tx) => updateGrants(tx, UpdateGrantsRequest.create({ stack, add: [{ kind, value }] })))
