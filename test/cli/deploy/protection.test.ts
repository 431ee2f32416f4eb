// What `shoal deploy` makes of compose.shoal.yaml: labels, conversions and the forecast.
import test from 'ava'
import { ApiError } from '../../../src/cli/api.js'
import type { DeployContext } from '../../../src/cli/deploy/contract.js'
import { convertData, neededConversions, planConversions } from '../../../src/cli/deploy/conversion.js'
import { forecastLines } from '../../../src/cli/deploy/forecast.js'
import { type Labels, withProtection } from '../../../src/cli/deploy/protection.js'
import type { ClusterVolumeJson } from '../../../src/common/api/cluster-volume.js'
import type { FailureForecast, Outcome } from '../../../src/common/api/forecast.js'
import { projectOf } from '../../compose/support.js'

const GIB = 1024 ** 3
const GROUP = { 'shoal.group': 'data' }
const SIZED = { ...GROUP, 'shoal.size': '2G' }
const MANUAL = { ...SIZED, 'shoal.standby': '10s' }
const AUTOMATIC = { ...MANUAL, 'shoal.failover.max-loss': '2m' }

const projectWith = (labels: string, settings = '') =>
  projectOf(`services: { app: { image: a, volumes: ['db:/db', 'cache:/cache'], ${settings} } }
volumes: { db: { labels: { shoal.group: data } }, cache: {} }
x-shoal: { volume_labels: { ${labels} } }`)

/** A volume with 1 GB of data, by default a member of the project's group. */
function volume(fields: Partial<ClusterVolumeJson> = {}, { host = 'm1', sizeBytes = 0 } = {}): ClusterVolumeJson {
  const Home = { NodeID: host, Hostname: host }
  const FileSystem = sizeBytes ? { Size: sizeBytes, Used: 0, Available: 0 } : undefined
  const Copies = [{ ...Home, State: 'active', Generation: 1, Size: 1e9, FileSystem } as const]
  const rest = { Status: 'ready', Generation: 1, Services: [], LastBackup: null, Move: null, LastMove: null }
  return { Name: 'p_db', Group: 'p_data.group', Labels: GROUP, Home, Copies, ...rest, ...fields }
}

function deployOn(managers: number, existing: ClusterVolumeJson, warnings: string[] = []): DeployContext {
  const nodes = Array.from({ length: managers }, (_, i) => ({ ID: `m${i + 1}`, Spec: { Role: 'manager' } }))
  const api = {
    host: 'ssh://root@192.0.2.11',
    get: async (path: string) => ({ '/nodes': nodes, '/shoal/volumes': { Volumes: [existing] } })[path] ?? existing,
    post: () => Promise.reject(new ApiError('only for admins', 403)),
  }
  return {
    api,
    context: {},
    flags: {},
    progress: { warn: (text: string) => warnings.push(text) },
  } as unknown as DeployContext
}

test('a standby waits for a second host and its failover for three managers, but neither is taken away', async (t) => {
  const project = projectWith('shoal.size: 2G, shoal.standby: 10s, shoal.failover.max-loss: 2m')
  for (const [managers, Labels, expected, warning] of [
    [1, GROUP, SIZED, /no standby yet.*shoal node add --role manager USER@HOST/],
    [2, SIZED, MANUAL, /needs 3 managers/],
    [3, SIZED, AUTOMATIC, /^$/],
    [1, AUTOMATIC, AUTOMATIC, /^$/],
  ] as const) {
    const warnings: string[] = []
    const { volumes } = await withProtection(deployOn(managers, volume({ Labels }), warnings), project)
    t.deepEqual([volumes.db!.labels, volumes.cache!.labels], [expected, undefined])
    t.regex(warnings.join(), warning)
  }
})

test('with one manager, the first deploy has the failover if constraints keep the data on workers', async (t) => {
  const nodes = ['manager', 'worker', 'worker'].map((Role, i) => ({ ID: `n${i}`, Spec: { Role } }))
  const get = async (path: string, query?: { constraint: string[] }) =>
    ({ '/nodes': nodes, '/shoal/volumes': { Volumes: [] } })[path] ?? {
      NodeIDs: query!.constraint.join() === 'node.role==worker,node.role==manager' ? [] : ['n0'],
    }
  const deploy = { ...deployOn(1, volume()), api: { host: '', get } } as unknown as DeployContext
  for (const [constraint, expected] of [
    ['node.role==worker', AUTOMATIC],
    ['node.platform.os==linux', MANUAL],
  ] as const) {
    const project = projectWith(
      'shoal.size: 2G, shoal.standby: 10s, shoal.failover.max-loss: 2m',
      `deploy: { placement: { constraints: [${constraint}] } }`,
    )
    t.deepEqual((await withProtection(deploy, project)).volumes.db!.labels, expected)
  }
})

test('a mistake in the labels is refused with its line', async (t) => {
  for (const [labels, message] of [
    ['shoal.backups: daily', /compose.yaml:3.*did you mean.*shoal.backup/],
    ['shoal.standby: 10s', /compose.yaml:3.*add a size/],
    ['shoal.size: big', /compose.yaml:3.*give a size/],
  ] as const)
    await t.throwsAsync(withProtection(deployOn(1, volume()), projectWith(labels)), { message })
})

test('data is converted only if it needs a new copy, on the home of its group', (t) => {
  const needed = (labels: Labels, ...all: ClusterVolumeJson[]): string[] =>
    neededConversions(
      'p',
      all.map((current) => ({ current, labels })),
    ).map(({ name, node, regrouped }) => [name, node.Hostname, ...regrouped].join(' '))
  const sized = (gib: number): ClusterVolumeJson => volume({}, { sizeBytes: gib * GIB })
  t.deepEqual(needed(SIZED, volume(), volume({ Name: 'p_files' })), ['p_data.group m1'])
  t.deepEqual(
    [1, 2, 3].map((gib) => needed(SIZED, sized(gib)).length),
    [0, 0, 1],
  )
  t.deepEqual(needed(GROUP, sized(2)), [])
  t.deepEqual(needed({ 'shoal.size': '1G' }, sized(2)), [])
  const plain = volume({ Name: 'p_old', Group: null, Home: null }, { host: 'm2' })
  t.deepEqual(needed(GROUP, plain), ['p_data.group m2 p_old'])
  t.deepEqual(needed(GROUP, plain, volume()), ['p_data.group m1 p_old'])
})

test('the plan has the downtime and refuses too small a size, and a deployer gets the command for an admin', async (t) => {
  const deploy = deployOn(1, volume({ Labels: SIZED }))
  const sized = (size: string) => withProtection(deploy, projectWith(`shoal.size: ${size}`))
  t.regex((await planConversions(deploy, await sized('2G'))).join(), /1GB is copied.*stop for about 4s/)
  await t.throwsAsync(planConversions(deploy, await sized('500M')), { code: 'sizeBelowData' })
  await t.throwsAsync(
    convertData(deploy, await sized('2G'), () => {}),
    { message: /Ask an admin to run `shoal volume move p_data.group m1`/ },
  )
})

test('the forecast has only this stack, and names each result and cause once', (t) => {
  const failure = (Hostname: string, Outcome: Outcome): FailureForecast => {
    const impact = { Outcome, DowntimeSeconds: 0, MaxLossSeconds: 0 }
    const Reasons = [{ Kind: 'volume', Cause: 'no standby', Remedy: 'add one' } as const]
    const Stacks = ['other', 'p'].map((Name) => {
      const Services = ['db', 'web'].map((service) => ({ ...impact, Name: `${Name}_${service}`, Reasons }))
      return { ...impact, Name, Type: 'stack', Services } as const
    })
    return { Nodes: [{ ID: Hostname, Hostname }], Survives: false, KeepsQuorum: true, Reasons: [], Stacks }
  }
  const Failures = [failure('m1', 'needs an operator'), failure('m2', 'keeps serving'), failure('m3', 'keeps serving')]
  t.deepEqual(forecastLines({ Survives: false, Failures }, 'p'), [
    'If m1 fails: stack p needs an operator',
    '  p_db, p_web: no standby',
    '    remedy: add one',
    'If one of m2, m3 fails: stack p keeps serving',
  ])
})

test('the plan names the restart that new labels cause before a conversion', async (t) => {
  const deploy = deployOn(3, volume({ Services: ['p_app'] }))
  const plan = async (labels: string) =>
    (await planConversions(deploy, await withProtection(deploy, projectWith(labels)))).join()
  t.regex(await plan('shoal.size: 2G'), /^Convert/)
  t.regex(
    await plan('shoal.size: 2G, shoal.standby: 10s, shoal.failover.max-loss: 2m'),
    /^Restart p_app to apply shoal.failover.max-loss,.*a second time,Convert/,
  )
})
