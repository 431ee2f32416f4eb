// Deploys of the application's stack.

import { DeploymentOptions, DeploymentState, RevisionOutcome, type ServiceSpec } from '#proto'
import { conflict, notFound } from '../../../../src/common/index.js'
import { ranUntilReplaced, rollbackRevision } from '../../../../src/manager/objects/index.js'
import { pick } from '../../../integration/operations/generator.js'
import { STACK_ACTIONS } from '../../../integration/operations/shared/actions.js'
import type { Deployed, StackDriver } from '../../../integration/operations/shared/driver.js'
import { deployStack, imageOf, updateService } from '../commands.js'
import type { StepContext, Workload } from '../contract.js'
import { serviceState, sharedActions } from '../driver.js'
import type { Simulation } from '../simulation.js'
import { STACK, StackFile, WEB } from './application.js'
import { isBadImage, release } from './releases.js'

const stackDriver = ({ sim, rng }: StepContext): StackDriver => ({
  deploy({ isGood, rollbackOnFailure }) {
    const image = release(sim, rng, isGood)
    const images = pick(rng, [{ web: image }, { files: image }, { web: image, files: image }])
    return deploy(sim, sim.state(StackFile).specs(images), { rollbackOnFailure })
  },
  rollBack: () => rollBack(sim),
  async scale(replicas) {
    // A deploy in the same Raft entry can have changed the count again before the answer is read.
    let wasCommitted = false
    const stop = sim.onCommit(({ events }) => {
      wasCommitted ||= events.some(
        ({ kind, object }) =>
          kind === 'service' &&
          object.spec?.annotations?.name === WEB &&
          object.spec.mode?.replicated?.replicas === replicas,
      )
    })
    const { object } = await updateService(sim, WEB, (s) => ({
      ...s,
      mode: { ...s.mode!, replicated: { replicas } },
    })).finally(stop)
    return wasCommitted ? replicas : serviceState(sim, object!.service!).replicas
  },
})

async function deploy(
  sim: Simulation,
  specs: readonly ServiceSpec[],
  options: Partial<DeploymentOptions>,
): Promise<Deployed> {
  const { state, error } = await deployStack(sim, STACK, specs, { options: DeploymentOptions.create(options) })
  if (state !== DeploymentState.DEPLOYMENT_SUCCEEDED) throw conflict('deployFailed', error)
  return {
    wanted: Object.fromEntries(specs.map((spec) => [spec.annotations!.name, imageOf(spec)])),
    services: sim
      .view()
      .list('service')
      .map((service) => serviceState(sim, service)),
  }
}

async function rollBack(sim: Simulation): Promise<Deployed> {
  const revisions = await sim.call(({ features }) => features.stacks.revisions(STACK))
  const revision = rollbackRevision(revisions)
  if (!revision) throw notFound('noRevision', 'there is no revision to roll back to')
  const bad = revision.services.map(imageOf).find(isBadImage)
  // A second rollback undoes the first, if nobody knows yet that the release is bad.
  const isUndo = revisions.at(-1)!.isRollback && revision.outcome === RevisionOutcome.OUTCOME_PENDING
  if (bad && !isUndo && !ranUntilReplaced(revision))
    sim.fail('releases', `a rollback goes to revision ${revision.number}, which has ${bad}`)
  return deploy(sim, revision.services, { rollbackTo: revision.number })
}

export const stacks: Workload = {
  features: ['stacks'],
  actions: [
    ...sharedActions(STACK_ACTIONS, (context) => ({ stack: stackDriver(context) })),
    {
      name: 'cancel deploy',
      run: ({ sim }) => sim.call(({ features }) => features.stacks.cancelDeployment(STACK, null)),
    },
  ],
}
