// Deploys of the application's stack. None waits for another, and a bad one is not followed by a good one.
import { type Deployment, DeploymentOptions, DeploymentState, RevisionOutcome, type ServiceSpec } from '#proto'
import { intBetween, notFound } from '../../../../src/common/index.js'
import { isRunning, rollbackRevision } from '../../../../src/manager/objects/index.js'
import { pick } from '../../../integration/operations/generator.js'
import { deployStack, expectEffect, imageOf, updateService } from '../commands.js'
import type { StepContext, Workload } from '../contract.js'
import { STACK, StackFile, WEB } from './application.js'
import { isBadImage, release } from './releases.js'

async function deploy(context: StepContext, isGood: boolean): Promise<void> {
  const { sim, rng } = context
  const image = release(sim, rng, isGood)
  const specs = sim.state(StackFile).specs(pick(rng, [{ web: image }, { files: image }, { web: image, files: image }]))
  const options = DeploymentOptions.create({ rollbackOnFailure: rng.random() < 0.6 })
  expectResult(context, await deployStack(sim, STACK, specs, { options }), specs)
}

function expectResult(context: StepContext, { state }: Deployment, specs: readonly ServiceSpec[]): void {
  const { sim } = context
  if (state !== DeploymentState.DEPLOYMENT_SUCCEEDED) return
  for (const spec of specs) {
    const [{ name }, image] = [spec.annotations!, imageOf(spec)]
    const tasks = sim.view().tasksOfService(sim.service(name)!.id).filter(isRunning)
    expectEffect(context, !isBadImage(image), `${image} does not work`)
    expectEffect(
      context,
      tasks.every((task) => task.spec?.container?.image === image),
      `${name} does not run ${image}`,
    )
  }
}

async function rollBack(context: StepContext): Promise<void> {
  const { sim } = context
  const revisions = await sim.call(({ features }) => features.stacks.revisions(STACK))
  const revision = rollbackRevision(revisions)
  if (!revision) throw notFound('noRevision', 'there is no revision to roll back to')
  const bad = revision.services.map(imageOf).find(isBadImage)
  // A second rollback undoes the first, if nobody knows yet that the release is bad.
  const isUndo = revisions.at(-1)!.isRollback && revision.outcome === RevisionOutcome.OUTCOME_PENDING
  if (bad && !isUndo) sim.fail('releases', `a rollback goes to revision ${revision.number}, which has ${bad}`)
  const options = DeploymentOptions.create({ rollbackTo: revision.number })
  expectResult(context, await deployStack(sim, STACK, revision.services, { options }), revision.services)
}

export const stacks: Workload = {
  features: ['stacks'],
  actions: [
    { name: 'deploy', run: (context) => deploy(context, true) },
    { name: 'bad deploy', run: (context) => deploy(context, false) },
    { name: 'rollback', run: rollBack },
    {
      name: 'cancel deploy',
      run: ({ sim }) => sim.call(({ features }) => features.stacks.cancelDeployment(STACK, null)),
    },
    {
      name: 'scale',
      run: ({ sim, rng }) =>
        updateService(sim, WEB, (s) => ({
          ...s,
          mode: { ...s.mode!, replicated: { replicas: intBetween(rng, 1, 4) } },
        })),
    },
  ],
}
