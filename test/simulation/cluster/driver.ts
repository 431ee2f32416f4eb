// Runs the steps that the operations soak has too. The workloads implement the parts of their driver.

import type { Service } from '#proto'
import { desiredReplicas, isPaused, isRunning } from '../../../src/manager/objects/index.js'
import type { Definitions, Driver, Part, ServiceState, StepDriver } from '../../integration/operations/shared/driver.js'
import { expectEffect, imageOf, victimOf } from './commands.js'
import type { Action, StepContext } from './contract.js'
import type { Host } from './model/host.js'
import type { Simulation } from './simulation.js'
import { isBadImage } from './workloads/releases.js'

export function sharedActions<P extends Part>(
  definitions: Definitions<NoInfer<P>>,
  parts: (context: StepContext) => Pick<Driver, P>,
): Action[] {
  return Object.entries(definitions).map(([name, run]) => ({
    name,
    run: (context) => run({ ...stepDriver(context), ...parts(context) }),
  }))
}

function stepDriver(context: StepContext): StepDriver {
  const { sim, step, rng } = context
  return {
    step,
    rng,
    clock: sim.clock,
    hosts: () => sim.hosts.map((host) => host.name),
    victim: async () => victimOf(context).name,
    expectEffect: (hasEffect, otherwise) => expectEffect(context, hasEffect, otherwise),
  }
}

export const serviceState = (sim: Simulation, service: Service): ServiceState => ({
  name: service.spec!.annotations!.name,
  release: imageOf(service.spec),
  isBad: isBadImage(imageOf(service.spec)),
  isPaused: isPaused(service),
  replicas: desiredReplicas(service),
  tasks: sim
    .view()
    .tasksOfService(service.id)
    .filter(isRunning)
    .map(({ id, spec }) => ({ id, release: spec?.container?.image ?? '' })),
})

/** Also finds a host that is replaced during the step. */
export function hostsOf(sim: Simulation): (name: string) => Host {
  const before = [...sim.hosts]
  return (name) => sim.host(name) ?? before.find((host) => host.name === name)!
}
