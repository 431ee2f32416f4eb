// What an operator does in each step, and what must not happen meanwhile.
import assert from 'node:assert/strict'
import { cpSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { ChecklistJson } from '../../../src/common/api/checklist.js'
import type { DeploymentJson } from '../../../src/common/api/deployment.js'
import { type Forecast, impactText } from '../../../src/common/api/forecast.js'
import type { ServiceJson } from '../../../src/common/api/service.js'
import type { StatusJson } from '../../../src/common/api/status.js'
import { BACKUP_KEY } from '../../../src/common/rules/backup-key.js'
import { DUMP_LABEL } from '../../../src/common/rules/dumps.js'
import { SWARM_PORT } from '../../../src/lab/swarm.js'
import { call, clock, until } from '../support.js'
import { BROKEN_RELEASES } from './broken-releases.js'
import { HTTPS_PORT } from './http-client.js'
import { forecastLoss } from './measurements.js'
import * as readme from './readme-commands.js'
import { RegistryReleases } from './releases.js'
import { ADDED_HOSTS, type StepName } from './selection.js'
import type { Installation, StepContext } from './step-context.js'

/** What the client may add to a failover: a connection's timeout, and the interval between its requests. */
const CLIENT_DELAY_SECONDS = 3

export interface Step {
  readonly forbidsFailedRequests?: boolean
  readonly forbidsAlerts?: boolean
  run(installation: Installation, step: StepContext): Promise<void>
}

export const STEPS: Readonly<Record<StepName, Step>> = {
  compose: { run: upgradeWithCompose },
  first: { run: deployFirst, forbidsAlerts: true },
  protect: { run: protect, forbidsAlerts: true },
  standby: { run: addStandby, forbidsFailedRequests: true, forbidsAlerts: true },
  setting: { run: changeSetting, forbidsFailedRequests: true, forbidsAlerts: true },
  update: { run: update, forbidsFailedRequests: true, forbidsAlerts: true },
  rollback: { run: rollBack, forbidsAlerts: true },
  'bad-update': { run: deployBadRelease },
  'broken-releases': { run: deployBrokenReleases, forbidsFailedRequests: true },
  failover: { run: failOver },
  backup: { run: backUp, forbidsAlerts: true },
}

interface ContainerSummary {
  readonly Image: string
  readonly ImageID: string
  readonly Labels: Readonly<Record<string, string>>
  readonly Ports: readonly { readonly PrivatePort: number; readonly PublicPort?: number }[]
}

async function upgradeWithCompose(installation: Installation, step: StepContext): Promise<void> {
  const { application, checkout, releases, workload } = installation
  const container = async (): Promise<ContainerSummary> =>
    (await call<ContainerSummary[]>(checkout.host.socket, 'GET', '/containers/json')).find(
      ({ Labels }) => Labels['com.docker.compose.service'] === application.service,
    ) ?? assert.fail(`${application.service} does not run`)
  // Two containers cannot publish one port.
  checkout.addServices({ [application.service]: { deploy: { replicas: 1 } } })
  await releases.publish('old')
  await checkout.output(['compose', 'up', '--detach'])
  const before = await until(`${application.service} runs`, 300, container)
  await startWorkload(
    installation,
    before.Ports.find(({ PrivatePort }) => PrivatePort === application.port)?.PublicPort,
  )
  await workload.untilWorking(120)
  await releases.publish('new')
  await step.test(['compose', 'up', '--detach', ...(application.isBuilt ? ['--build'] : ['--pull', 'always'])])
  await workload.untilWorking(300)
  if ((await container()).ImageID === before.ImageID) step.failures.push('the old release still runs')
}

async function startWorkload({ checkout, workload }: Installation, port: number | undefined): Promise<void> {
  workload.client.addresses = [checkout.host.address]
  workload.client.ports = [port ?? assert.fail("the application's port is not published")]
  await workload.start((service, ...words) => checkout.output(['compose', 'exec', '-T', service, ...words]))
}

async function deployFirst(installation: Installation, step: StepContext): Promise<void> {
  const { application, checkout, releases, webhookUrl } = installation
  await checkout.output(['alert', 'add', 'soak', '--webhook', webhookUrl])
  await releases.publish('old')
  await step.deploy()
  const endMs = clock.monotonic()
  const { Endpoint } = await inspectService(installation, application.service)
  const port = Endpoint?.Ports?.find(({ TargetPort }) => TargetPort === application.port)
  await startWorkload(installation, port?.PublishedPort)
  step.notes.push(`the client was set up ${Math.round((clock.monotonic() - endMs) / 1000)} s after the deploy`)
}

async function protect(installation: Installation, step: StepContext): Promise<void> {
  const {
    application,
    checkout,
    workload: { client },
  } = installation
  await step.test(readme.ENABLE_GATEWAY)
  await checkout.output(readme.ADD_BACKUP_TARGET)
  // An operator may keep a copy of the key in the project, where `COPY . .` would take it.
  if (application.isBuilt) cpSync(join(checkout.home, readme.BACKUP_KEY_FILE), join(checkout.directory, 'main.key'))
  await checkout.output(readme.protect(application))
  client.ca = await checkout.output(['domain', 'ca'])
  client.ports = [...client.ports, HTTPS_PORT]
  const imageOf = ({ Spec }: ServiceJson): string | undefined => Spec.TaskTemplate.ContainerSpec?.Image
  const before = await inspectService(installation, application.service)
  await step.deploy()
  client.ports = [HTTPS_PORT]
  if (imageOf(await inspectService(installation, application.service)) !== imageOf(before))
    step.failures.push('the settings have made a new image')
  if (application.dump && !(await inspectService(installation, application.dump)).Spec.Labels?.[DUMP_LABEL])
    step.failures.push(`${application.dump} has no dump`)
}

const inspectService = ({ application, checkout }: Installation, service: string): Promise<ServiceJson> =>
  call<ServiceJson>(checkout.host.socket, 'GET', `/services/${application.name}_${service}`)

async function addStandby({ lab, checkout, workload: { client } }: Installation, step: StepContext): Promise<void> {
  const token = await checkout.output(['swarm', 'join-token', '--quiet', 'manager'])
  for (const host of ADDED_HOSTS.map((name) => lab.host(name))) {
    await checkout.output(['swarm', 'join', '--token', token, `${checkout.host.address}:${SWARM_PORT}`], host)
    client.addresses = [...client.addresses, host.address]
  }
  await checkout.output(readme.ADD_STANDBY)
  await step.deploy()
}

async function changeSetting({ application, checkout }: Installation, step: StepContext): Promise<void> {
  checkout.setVariable(...application.setting)
  await step.deploy()
}

async function update(installation: Installation, step: StepContext): Promise<void> {
  installation.updateStartMs = clock.monotonic()
  installation.release = 'new'
  await installation.releases.publish('new')
  await step.deploy()
  if (installation.application.isBuilt) await requireNoBackupKey(installation)
}

/** Searches the files that the running image has got from the project's directory. @throws if one has the backup key */
async function requireNoBackupKey({ application, checkout }: Installation): Promise<void> {
  const key = BACKUP_KEY.exec(readFileSync(join(checkout.home, readme.BACKUP_KEY_FILE), 'utf8'))![0]
  const files = await checkout.output([
    'exec',
    `${application.name}_${application.service}.1`,
    'grep',
    '-rlF',
    '-e',
    key,
    '-e',
    'COPY . .',
    '.',
  ])
  // The Dockerfile shows that the search has seen the project's files.
  assert.equal(files, './Dockerfile', `the image has the backup key: ${files}`)
}

async function rollBack(installation: Installation, step: StepContext): Promise<void> {
  const hasWorked = await step.test(['stack', 'rollback', '--with-data', '--force', installation.application.name])
  step.allowedLoss = { fromMs: installation.updateStartMs, toMs: clock.monotonic() }
  // Otherwise the next deploy would update again.
  installation.release = 'old'
  await installation.releases.publish('old')
  if (!hasWorked) await step.recover()
}

async function deployBadRelease(installation: Installation, step: StepContext): Promise<void> {
  await installation.releases.publish('bad')
  await step.test(['deploy'], 1)
  await installation.releases.publish(installation.release)
  if (await installation.releases.isDeployed(installation.checkout)) return
  step.failures.push('the deploy was not rolled back')
  await step.recover()
}

/** Deploys releases that only a rehearsal's requests or the application's test can tell from good ones. */
async function deployBrokenReleases(installation: Installation, step: StepContext): Promise<void> {
  const { application, checkout, releases, release } = installation
  const { test, releases: broken = {} } = BROKEN_RELEASES[application.name] ?? {}
  if (test && releases instanceof RegistryReleases) {
    await releases.publish(release, {}, 'smoke')
    const [image, command] = [releases.image.replace(/current$/, 'smoke'), [test.script.replaceAll('$', '$$$$')]]
    const { networks } = test
    checkout.addServices({ smoke: { image, profiles: ['test'], entrypoint: ['sh', '-ec'], command, networks } })
    await checkout.output(['protect', '--test', 'smoke'])
    await step.deploy()
  }
  const tasks = async (): Promise<string> =>
    checkout.output(['stack', 'ps', '--quiet', '--filter', 'desired-state=running', application.name])
  const before = await tasks()
  for (const [part, change] of Object.entries(broken)) {
    await releases.publish(release, change)
    await checkout.run(['deploy'])
    const { Rehearsal } = await call<DeploymentJson>(
      checkout.host.socket,
      'GET',
      `/shoal/stacks/${application.name}/deployments/current`,
    )
    step.notes.push(`broken ${part}: ${Rehearsal?.CopyError.split('\n')[0]}`)
    if (Rehearsal?.Result !== 'failed') step.failures.push(`the release with broken ${part} has not failed on the copy`)
  }
  await releases.publish(release)
  if ((await tasks()) !== before) step.failures.push("production's tasks were replaced")
}

/** Cuts the power of the host with the data. The outcome has to be within the forecast, which promises no loss or names the stores that can have one. */
async function failOver({ application, lab, checkout, workload }: Installation, step: StepContext): Promise<void> {
  const { hostname, impact } = await until('the forecast promises a failover', 120, async () => {
    const { Failures } = JSON.parse((await checkout.run(['node', 'what-if', '--json'])).stdout) as Forecast
    for (const { Nodes, Stacks } of Failures) {
      const impact = Stacks.find(({ Name }) => Name === application.name)
      if (impact?.Outcome === 'returns' && impact.MaxLossSeconds !== null && (impact.Lossless || impact.MemoryStores))
        return { hostname: Nodes[0]!.Hostname, impact }
    }
    return null
  })
  const downtimeSeconds = impact.DowntimeSeconds!
  step.notes.push(`forecast for ${hostname}: ${impactText(impact)}`)
  const home = lab.host(hostname)
  checkout.host = lab.host(ADDED_HOSTS.find((name) => name !== hostname)!)
  const killMs = clock.monotonic()
  await lab.kill(home)
  const offMs = clock.monotonic()
  step.allowedLoss = forecastLoss(impact, { fromMs: killMs, toMs: offMs })
  workload.client.disconnect(home.address)
  try {
    step.durationMs = (await workload.untilWorking(downtimeSeconds + 300, offMs)) - offMs
  } finally {
    await lab.start(home)
  }
  if (step.durationMs > (downtimeSeconds + CLIENT_DELAY_SECONDS) * 1000)
    step.failures.push('the application has returned later than the forecast')
}

/**
 * Takes a backup and verifies it, and adds a heartbeat. Afterwards the cluster has no problem, once a failover is acknowledged,
 * and `shoal check` has no failure.
 */
async function backUp({ checkout, webhookUrl }: Installation, step: StepContext): Promise<void> {
  await checkout.output(['alert', 'add', 'monitor', '--heartbeat', `${webhookUrl}heartbeat`])
  await step.test(['backup', 'run'])
  await step.test(['backup', 'verify'])
  await until('shoal status exits with 0', 120, async () => {
    const { status, stdout } = await checkout.run(['status', '--json'])
    if (status === 0) return true
    const { Problems } = JSON.parse(stdout) as StatusJson
    for (const { Kind, Subject } of Problems)
      if (Kind === 'volume_failed_over') await checkout.output(['alert', 'ack', Subject.Name])
    throw new Error(Problems.map(({ Kind }) => Kind).join(', '))
  })
  await until('shoal check has no failure', 120, async () => {
    const { Checks } = JSON.parse((await checkout.run(['check', '--json'])).stdout) as ChecklistJson
    const failed = Checks.filter(({ Result }) => Result === 'failed')
    if (failed.length > 0) throw new Error(failed.map(({ ID }) => ID).join(', '))
    return true
  })
}
