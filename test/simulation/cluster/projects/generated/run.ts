// Runs a plan on a new cluster: the first deploy, the steps, and the check `liveness`.
import { AlertReceiver, BackupTarget, RehearsalResult } from '#proto'
import type { Workload } from '../../contract.js'
import { WEBHOOK_URL } from '../../model/receiver.js'
import { execute } from '../../run.js'
import type { Simulation } from '../../simulation.js'
import { networks } from '../../workloads/networks.js'
import { tasks } from '../../workloads/tasks.js'
import { ACTIONS, type Action } from './actions.js'
import { Application } from './application.js'
import { runColleague } from './colleague.js'
import { liveFile } from './database.js'
import { placeFault } from './faults.js'
import { Findings, type KnownFault } from './findings.js'
import { Operator } from './operator.js'
import { NO_PROTECTION, type Plan, SIMPLE_PROJECT, type Step } from './plan.js'
import {
  BAD_SETTING,
  DATABASE_IMAGE,
  GOOD_RELEASE,
  type Project,
  type Protection,
  REDIS_IMAGE,
  TUNNEL_IMAGE,
} from './project.js'

/** The time in which the last release has to serve, in ms. */
const LIVENESS_MS = 10 * 60_000

/** The cluster simulation's checks of each commit, except those that know only its own workloads' images. */
export const COMMIT_CHECKS: Workload = {
  actions: [],
  checks: [...tasks.checks!, ...networks.checks!].filter(({ name }) => !['stop-cause', 'releases'].includes(name)),
}

export interface RunOptions {
  readonly knownFaults: readonly KnownFault[]
  readonly trace?: ((line: string) => void) | undefined
}

export interface Result {
  /** The finding that has ended the run, as "CHECK: [TAGS] MESSAGE". */
  readonly violation: string | null
  /** The names of the known faults that it has met. */
  readonly met: ReadonlySet<string>
  readonly reached: ReadonlySet<string>
  /** How many actions have begun, with the first deploys and the last. */
  readonly actionCount: number
  /** The same for two runs of one plan. */
  readonly digest: string
}

/** Runs a plan's steps, and then deploys a good release. */
export const runPlan = (plan: Plan, options: RunOptions): Promise<Result> =>
  withProject(plan, options, async (operator) => {
    await runSteps(operator, plan.steps)
    await checkLiveness(operator)
  })

/** Forms a cluster, deploys the plan's project, and runs a script. */
export async function withProject(
  plan: Plan,
  { knownFaults, trace }: RunOptions,
  script: (operator: Operator) => Promise<void>,
): Promise<Result> {
  const { seed, hosts } = plan
  let simulation: Simulation | undefined
  const options = { seed, hosts, workloads: [COMMIT_CHECKS], readsPointsLate: true, trace, hasStacks: !!trace }
  const { violations, digest } = await execute(options, async (sim) => {
    simulation = sim
    sim.state(Findings).knownFaults = knownFaults
    for (const image of [DATABASE_IMAGE, REDIS_IMAGE, TUNNEL_IMAGE])
      sim.registry.publish(image, { files: { '/image': image } })
    await sim.call(async ({ features, monitoring }) => {
      await features.backups.addTarget(BackupTarget.create({ id: 'main', url: '/mnt/backups' }))
      await monitoring.alerts.add(AlertReceiver.create({ name: 'ops', webhookUrl: WEBHOOK_URL }))
    })
    const operator = await deployFirst(sim, plan.project, plan.protection, plan.startsWithCompose)
    const second =
      plan.hasSecondProject && (await deployFirst(sim, { ...SIMPLE_PROJECT, name: 'shop_eu' }, NO_PROTECTION))
    if (second) second.app.isUnchanging = true
    if (operator) await script(operator)
  })
  const { met = new Set<string>(), reached = new Set<string>() } = simulation?.state(Findings) ?? {}
  const violation = violations[0] ? `${violations[0].check}: ${violations[0].message}` : null
  return { violation, met, reached, actionCount: (simulation?.next('action') ?? 1) - 1, digest }
}

/** Returns null if the deploy has failed by a known fault. */
async function deployFirst(
  sim: Simulation,
  project: Project,
  protection: Protection,
  startsWithCompose = false,
): Promise<Operator | null> {
  const app = new Application(sim, project)
  app.publish(GOOD_RELEASE)
  const operator = new Operator(app, protection)
  sim.next('action')
  await operator.run('gateway enable')
  if (startsWithCompose && (await operator.run('compose up -d')) === 0) await sim.clock.sleep(30_000)
  if (!(await operator.protect()) || !(await operator.runDeployment('deploy --yes', 1))) {
    app.report('liveness', 'the first deploy has failed', ['first deploy', ...app.deployments.exitTags(0)])
    return null
  }
  if (startsWithCompose) sim.state(Findings).reached.add('takeover')
  await sim.until('the first release serves', () => app.client.served > 0, LIVENESS_MS)
  // A standby needs its first snapshots before it can take over.
  if (protection.hasStandby) await sim.clock.sleep(15_000)
  await operator.settle()
  return operator
}

/** Runs steps, and waits for the end of their commands and operations. Returns whether the last one has succeeded. */
export async function runSteps(operator: Operator, steps: readonly Step[]): Promise<boolean> {
  const { sim } = operator.app
  const results: Promise<boolean>[] = []
  for (const step of steps) {
    results.push(runStep(operator, step))
    if (step.nextAfterMs) await sim.clock.sleep(step.nextAfterMs)
    else await Promise.all(results).then(() => operator.settle())
  }
  return (await Promise.all(results)).at(-1) ?? true
}

async function runStep(operator: Operator, { action, release, fault, overlap }: Step): Promise<boolean> {
  const { sim } = operator.app
  sim.next('action')
  sim.log(`action: ${action}`)
  const stopWaiting = fault && placeFault(operator, fault)
  const running = (ACTIONS[action] as Action).run(operator, release)
  const [hasSucceeded] = await Promise.all([running, overlap && runColleague(operator, overlap, running)])
  stopWaiting?.()
  if (hasSucceeded) sim.state(Findings).reached.add(`action: ${action}`)
  return hasSucceeded
}

/** With the faults stopped, a good release has to deploy and serve, and no operation or copy may remain. */
export async function checkLiveness(operator: Operator, rehearsal = operator.protection.rehearsal): Promise<void> {
  const { app } = operator
  const { sim, project, deployments, client } = app
  await operator.settle()
  await sim.until('all hosts are connected', () => sim.leader() && sim.hosts.every(({ isConnected }) => isConnected))
  if (app.wasDisturbed(sim.time.now)) await sim.clock.sleep(20_000)
  if (deployments.running) await operator.run(`stack cancel ${project.name}`).then(() => operator.settle())
  if (sim.service(`${project.name}_web`)?.halt || sim.service(`${project.name}_db`)?.halt)
    await operator.run('compose start')
  sim.next('action')
  sim.log('action: the last release')
  const beganMs = sim.time.now
  const count = deployments.all.length
  const { number } = app.publish(GOOD_RELEASE)
  operator.release = number
  if (operator.setting === BAD_SETTING) operator.setting = 'corrected'
  const isNotRehearsed = (): boolean =>
    deployments.all
      .slice(count)
      .every(({ deployment }) => deployment.project?.rehearsal?.result === RehearsalResult.REHEARSAL_NOT_REHEARSED)
  // A rehearsal may be impossible, as on a volume that lacks space.
  if (!(await operator.deploy(rehearsal, ' --pull')) && isNotRehearsed()) await operator.deploy('none', ' --pull')
  const { served } = client
  const defect = (): string | false => {
    const names = (['service', 'volume', 'network'] as const).flatMap((kind) =>
      sim
        .view()
        .list(kind)
        .map(({ spec }) => spec?.annotations?.name ?? ''),
    )
    const servers = app.running('web').filter(({ release, status }) => release.number === number && status === 200)
    if (servers.length !== project.replicas || client.served === served) return 'does not serve'
    if (`${liveFile(sim, project.name, 'schema')}` !== `${number}`) return 'has not migrated'
    if (!app.isIdle()) return 'leaves an operation'
    return names.some((name) => name.includes('-rehearsal-')) && 'leaves a copy'
  }
  while (defect() && sim.time.now < beganMs + LIVENESS_MS) await sim.clock.sleep(1000)
  const found = defect()
  if (found) app.report('liveness', `the good release ${number} ${found}`, [found, ...deployments.exitTags(beganMs)])
}
