// The steps of the soak: those that the simulation has too, and those that need a real host.

import { clock } from '../support.js'
import { faultDriver } from './faults.js'
import type { Step } from './generator.js'
import { nodeDriver, prune, userDriver } from './node-actions.js'
import { COMMAND_FAILED } from './operator.js'
import { domainDriver, secretDriver, stackDriver, updateCertificate } from './service-actions.js'
import { SHARED_ACTIONS } from './shared/actions.js'
import type { Driver } from './shared/driver.js'
import { SHARED_FAULTS } from './shared/faults.js'
import { expectEffect, PLACEMENT, type StepContext, victimOf, withLocks } from './step-context.js'
import { fillManagers, loseDataFile, truncateDataFile } from './storage-faults.js'
import { backupDriver, moveDriver, pruneCopies } from './volume-actions.js'

const STEPS: Readonly<Record<Step['name'], (driver: Driver, ctx: StepContext) => Promise<unknown>>> = {
  ...SHARED_ACTIONS,
  ...SHARED_FAULTS,
  prune: (_, ctx) => prune(ctx),
  'prune copies': (_, ctx) => pruneCopies(ctx),
  'update certificate': (_, ctx) => updateCertificate(ctx),
  'lost data file': (_, ctx) => loseDataFile(ctx),
  'truncated data file': (_, ctx) => truncateDataFile(ctx),
  'full managers': (_, ctx) => fillManagers(ctx),
}

/** These could put a volume on a host that is about to be removed by force. They do not wait for each other. */
const PLACING: readonly Step['name'][] = ['drain', 'move', 'cancel move', 'restore', 'cancel']

export function runStep(ctx: StepContext): Promise<void> {
  const { name, seed } = ctx.step
  return withLocks(ctx, PLACING.includes(name) ? [`${PLACEMENT}/${seed}`] : [], async () => {
    await STEPS[name](labDriver(ctx), ctx).catch((e: unknown) => {
      // The lab's own errors are no failures of a command.
      if ((e as { code?: string }).code !== COMMAND_FAILED) throw e
    })
  })
}

const labDriver = (ctx: StepContext): Driver => ({
  step: ctx.step,
  rng: ctx.rng,
  clock: { now: () => Date.now(), sleep: (ms) => clock.sleep(ms, ctx.signal) },
  hosts: () => ctx.site.lab.plan.hosts.map((host) => host.name),
  victim: async () => (await victimOf(ctx)).name,
  expectEffect: (hasEffect, otherwise) => expectEffect(ctx, hasEffect, otherwise),
  faults: faultDriver(ctx),
  stack: stackDriver(ctx),
  secret: secretDriver(ctx),
  domains: domainDriver(ctx),
  moves: moveDriver(ctx),
  backups: backupDriver(ctx),
  nodes: nodeDriver(ctx),
  users: userDriver(ctx),
})
