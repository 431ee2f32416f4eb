// Dry runs of deploys and rollbacks, by a deployer and through a follower.
import test, { type ExecutionContext } from 'ava'
import { DeployRequest, Stacks } from '#proto'
import { nullLogger, systemClock, unimplemented } from '../../src/common/index.js'
import { type HistoryModules, StackHistory } from '../../src/manager/deploys/deployments/history.js'
import type { Result } from '../support/run.js'
import { until } from '../support/until.js'
import { message } from './serve.js'
import { type Json, serviceBody, Team, type User } from './team.js'

let team: Team
test.before(async () => {
  team = await Team.create(2)
})
test.after.always(() => team?.close())

const DRY_RUN = '/shoal/stacks/shop/deployments/dry-run'

const deploy = (file: string, flags: string[] = [], user: User = 'ci'): Promise<Result> =>
  team.shoal(user, ['stack', 'deploy', '-d', '-q', '--resolve-image', 'never', ...flags, '-c', '-', 'shop'], file)

/** Returns a Compose file in which the service db waits for another one. */
const file = ({ volume = '', labels = '' }): string => `
volumes: {data: {labels: {${volume}}}}
configs: {page: {content: hello}}
services:
  first: {image: registry.invalid/a:1, deploy: {replicas: 0}}
  db:
    image: registry.invalid/a:1
    depends_on: [first]
    configs: [page]
    volumes: ['data:/d']
    deploy: {replicas: 0, labels: {${labels}}}
`

async function state(): Promise<unknown> {
  const paths = ['/services', '/configs', '/networks', '/shoal/stacks/shop/deployments', '/shoal/stacks/shop/revisions']
  const answers = await Promise.all(paths.map((path) => team.ask('local', 'GET', path)))
  return answers.map(({ text }) => text)
}

const settled = (): Promise<unknown> =>
  until('the deployment has ended', async () =>
    (await team.must<Json[]>('local', 'GET', '/shoal/stacks/shop/deployments')).every((d) => d.State !== 'running'),
  )

type Ports = { readonly Ports?: readonly unknown[] }

/** The allocator writes a service's endpoint after the request has been answered. */
const allocated = (): Promise<unknown> =>
  until('the ports are allocated', async () =>
    (await team.must<{ Spec: { EndpointSpec?: Ports }; Endpoint: Ports }[]>('local', 'GET', '/services')).every(
      (s) => (s.Spec.EndpointSpec?.Ports?.length ?? 0) === (s.Endpoint.Ports?.length ?? 0),
    ),
  )

/** Runs the dry run and then the command. */
async function both(t: ExecutionContext, run: (flags: string[]) => Promise<Result>): Promise<Result> {
  await allocated()
  const [before, audited] = [await state(), team.logged.length]
  const dry = await run(['--dry-run'])
  t.deepEqual(await state(), before)
  t.deepEqual(team.logged.slice(audited), [])
  const real = await run([])
  t.deepEqual([dry.status, dry.stderr], [real.status, real.stderr])
  if (real.status === 0) await settled()
  else t.deepEqual(await state(), before)
  return dry
}

test.serial('a dry run fails as the deploy does, also for a service that would wait', async (t) => {
  t.timeout(240_000)
  for (const [parts, cause] of [
    [{ volume: 'shoal.standby: 10s' }, /service shop_db: .*add a size/],
    [{ volume: 'shoal.size: 100Mi' }, /service shop_db: .*from 256MiB/],
    [{ labels: 'shoal.job.timeout: 30min' }, /service shop_db: .*replicated-job/],
  ] as const) {
    const { status, stderr, stdout } = await both(t, (flags) => deploy(file(parts), flags))
    t.deepEqual([status, stdout], [1, ''])
    t.regex(stderr, cause)
  }
})

test.serial('a dry run prints the warnings of the deploy, and changes nothing', async (t) => {
  t.timeout(240_000)
  const { status, stderr, stdout } = await both(t, (flags) => deploy(file({}), flags))
  t.is(status, 0, stderr)
  t.is(stderr.match(/volume shop_data has no home/g)?.length, 1)
  t.regex(stdout, /Service shop_db {2}Create/)
})

test.serial('the dry run of a rollback fails and warns as the rollback does', async (t) => {
  t.timeout(240_000)
  const rollback = (flags: string[]) => team.shoal('admin', ['stack', 'rollback', '-d', '-q', ...flags, 'shop', '2'])
  const withPorts = async (ports: string): Promise<void> => {
    const service = `{image: registry.invalid/a:1, ports: [${ports}], deploy: {replicas: 0}}`
    t.is((await deploy(`services: {first: ${service}}`, [], 'admin')).status, 0)
    await settled()
  }
  await withPorts('8080:80')
  t.regex((await both(t, rollback)).stderr, /nothing to roll back/)
  await withPorts('')
  const EndpointSpec = { Ports: [{ PublishedPort: 8080, TargetPort: 80 }] }
  await team.must('admin', 'POST', '/services/create', serviceBody('blog_web', { EndpointSpec }))
  const refused = await both(t, rollback)
  t.is(refused.status, 1)
  t.regex(refused.stderr, /service shop_first: port '8080' is already in use/)
})

test.serial('the route has the rights and quotas of a deploy', async (t) => {
  const body = (parts = {}) => ({ Services: [{ Spec: serviceBody('shop_web', parts) }] })
  t.deepEqual(await team.must('ci', 'POST', DRY_RUN, body()), { Validated: true, Warnings: [] })
  for (const user of ['viewer', 'writer'] as const) t.is((await team.ask(user, 'POST', DRY_RUN, body())).status, 403)
  const bind = { container: { Mounts: [{ Type: 'bind', Source: '/srv', Target: '/srv' }] } }
  t.regex(message(await team.ask('ci', 'POST', DRY_RUN, body(bind))), /not granted/)
  await team.must('admin', 'POST', '/shoal/stacks/shop/quota', { Replicas: 1 })
  t.regex(message(await team.ask('ci', 'POST', DRY_RUN, body({ Mode: { Replicated: { Replicas: 2 } } }))), /quota/)
})

test('a leader that lacks a method is reported as too old, and a dry run never asks it for a deploy', async (t) => {
  const paths: string[] = []
  const link = {
    read: async (_: unknown, remote: (client: unknown) => Promise<unknown>) =>
      remote({ makeServerStreamRequest: refuse }),
  }
  function refuse(path: string): never {
    paths.push(path)
    throw unimplemented('unknownMethod', path)
  }
  const view = { list: () => [], cluster: () => null }
  const modules = {
    link,
    store: { view: () => view },
    readBarrier: async () => {},
    clock: systemClock,
    logger: nullLogger,
  }
  const history = new StackHistory(modules as unknown as HistoryModules)
  await t.throwsAsync(history.dryRun(DeployRequest.create()), { message: /the leader runs an older version/ })
  t.deepEqual(paths, [Stacks.DryRunDeploy.path])
})
