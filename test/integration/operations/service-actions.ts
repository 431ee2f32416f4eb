// The actions on the stack, its secrets and its domains.
import type { DeploymentJson } from '../../../src/common/deployment.js'
import { intBetween } from '../../../src/common/index.js'
import type { DomainJson } from '../gateway-lab.js'
import { clock } from '../support.js'
import type { NodeJson, Release, ServiceJson, TaskJson } from './cluster-state.js'
import { pick } from './generator.js'
import { VERSIONS } from './image.js'
import { DEFECTS, type Defect, DOMAINS, inStack, STACK } from './stack.js'
import { hasEnded, releaseDifferences } from './state-checks.js'
import { expectEffect, type StepContext, tasksPath, withLocks } from './step-context.js'

const APP = inStack('app')
const DEPLOY = ['stack', 'deploy', '--compose-file', '-', STACK]

/** Some begin while the deploy of a bad release still runs. The rollback of that one must not undo them. */
export const deploy = (ctx: StepContext): Promise<void> =>
  withLocks(ctx, ['stack'], async () => {
    const { site, operator, rng, signal } = ctx
    const release = nextRelease(ctx, { restartsVolumes: rng.random() < 0.5 })
    if (rng.random() < 0.4) {
      const input = site.stackFile({ ...release, defect: 'never healthy' })
      await operator.run([...DEPLOY, '--detach', '--rollback-on-failure'], { input })
      await clock.sleep(rng.random() * 8000, signal)
    }
    await deployRelease(ctx, release)
  })

export const deployBadRelease = (ctx: StepContext): Promise<void> =>
  withLocks(ctx, ['stack'], async () => {
    const { site, operator, declared, timeline, rng } = ctx
    const defect = pick(rng, Object.keys(DEFECTS) as Defect[])
    const failureAction = pick(rng, ['rollback', 'pause'] as const)
    timeline.add(`bad deploy: ${defect}, failure action ${failureAction}`)
    const input = site.stackFile({ ...nextRelease(ctx), defect, failureAction })
    const flags = pick(rng, [[], ['--rollback-on-failure']])
    expectEffect(ctx, !(await operator.succeeds([...DEPLOY, ...flags], { input })), `the release cannot run: ${defect}`)
    // What the cluster says that it has rolled back is judged as it is. Any other failure needs a command.
    const { State } = await operator.get<DeploymentJson>(`/shoal/stacks/${STACK}/deployments/current`)
    await (State === 'rolled_back' ? expectRelease : deployRelease)(ctx, declared.release)
  })

/** Deploys a release, and goes back. After a second attempt to deploy, the previous version would be unknown. */
export const rollBack = (ctx: StepContext): Promise<void> =>
  withLocks(ctx, ['stack'], async () => {
    const { site, operator, declared, rng } = ctx
    const rollback = pick(rng, [
      ['service', 'rollback', APP],
      ['stack', 'rollback', STACK],
    ])
    const isDeployed = await operator.succeeds(DEPLOY, { input: site.stackFile(nextRelease(ctx)) })
    if (isDeployed && (await operator.succeeds(rollback))) await expectRelease(ctx, declared.release)
    else await deployRelease(ctx, declared.release)
  })

export const scale = (ctx: StepContext): Promise<void> =>
  withLocks(ctx, ['stack'], async () => {
    const { operator, declared, rng } = ctx
    const counts = [1, 2, 3, 4, 5].filter((count) => count !== declared.release.replicas)
    const release = { ...declared.release, replicas: pick(rng, counts) }
    await operator.repeat(['service', 'scale', `${APP}=${release.replicas}`])
    await expectRelease(ctx, release)
  })

export async function rebalance(ctx: StepContext): Promise<void> {
  const { operator } = ctx
  // Scaling down would remove the tasks that show the effect.
  await withLocks(ctx, ['stack', 'membership'], async () => {
    const { status, stdout } = await operator.run(['swarm', 'rebalance'])
    if (status !== 0) return
    const [nodes, tasks] = [await operator.get<NodeJson[]>('/nodes'), await operator.get<TaskJson[]>(tasksPath(APP))]
    for (const [, slot, host] of stdout.matchAll(/^shop_app\.(\d+): moved to (\w+)/gm)) {
      const nodeId = nodes.find((node) => node.Description.Hostname === host)?.ID
      const hasMoved = tasks.some((task) => task.Slot === Number(slot) && task.NodeID === nodeId)
      expectEffect(ctx, hasMoved, `${host} has no task of slot ${slot}`)
    }
  })
}

export const updateSecret = (ctx: StepContext): Promise<void> =>
  withLocks(ctx, ['stack'], async () => {
    const { operator, declared, rng } = ctx
    const token = `token-${intBetween(rng, 0, 999_999)}`
    await operator.repeat(['secret', 'update', 'token', '-'], { input: token })
    declared.token = token
    const { ID } = await operator.get<{ ID: string }>('/secrets/token')
    const outdated = (await operator.get<TaskJson[]>(tasksPath(APP)))
      .filter((task) => task.DesiredState === 'running' && !hasEnded(task))
      .filter((task) => !task.Spec.ContainerSpec.Secrets?.some(({ SecretID }) => SecretID === ID))
    expectEffect(ctx, outdated.length === 0, `tasks have an old version: ${outdated.map((task) => task.ID)}`)
  })

/** The clients see the effect, which is checked at the end of the round. */
export const updateCertificate = (ctx: StepContext): Promise<void> =>
  withLocks(ctx, ['certificate'], async () => {
    const { pem, serial } = ctx.site.newCertificate()
    await ctx.operator.repeat(['secret', 'update', 'tls', '-'], { input: pem })
    ctx.declared.serial = serial
  })

/** The command does not wait for the order, which ends with a new certificate or with an error. */
export const renewCertificate = (ctx: StepContext): Promise<void> =>
  withLocks(ctx, ['order'], async () => {
    const { operator } = ctx
    const domain = async (): Promise<DomainJson> =>
      (await operator.get<DomainJson[]>('/shoal/domains')).find(({ Name }) => Name === DOMAINS.db)!
    const before = await domain()
    if (!(await operator.succeeds(['domain', 'renew', DOMAINS.db]))) return
    await operator.until(async () => {
      const { Certificate, Error: error } = await domain()
      return Certificate?.Serial !== before.Certificate?.Serial || error !== ''
    })
  })

function nextRelease({ declared: { release } }: StepContext, { restartsVolumes = false } = {}): Release {
  const revision = release.revision + Number(restartsVolumes)
  return { ...release, version: (release.version % VERSIONS) + 1, revision }
}

async function deployRelease(ctx: StepContext, release: Release): Promise<void> {
  await ctx.operator.repeat(DEPLOY, { input: ctx.site.stackFile(release) })
  await expectRelease(ctx, release)
}

async function expectRelease(ctx: StepContext, release: Release): Promise<void> {
  const { operator, declared } = ctx
  declared.release = release
  const services = await operator.get<ServiceJson[]>('/services')
  const found = releaseDifferences(release, { services, tasks: await operator.get<TaskJson[]>('/tasks') })
  expectEffect(ctx, found.length === 0, found.join('; '))
}
