import test from 'ava'
import { Annotations, ContainerSpec, Mount, ServiceMode, ServiceSpec, TaskSpec } from '#proto'
import { STACK_LABEL } from '../../../src/common/index.js'
import { type OrderedService, projectOrder } from '../../../src/manager/project-policy/index.js'

interface Given extends Pick<OrderedService, 'listens' | 'isTunnel'> {
  readonly needs?: string[]
  readonly image?: string
  readonly env?: string[]
  readonly mount?: string
  readonly hasRoute?: boolean
  readonly isJob?: boolean
}

function orderOf(project: Record<string, Given>): ReturnType<typeof projectOrder> {
  return projectOrder(
    Object.entries(project).map(([key, { needs = [], image = 'app', env = [], mount, hasRoute, isJob, ...known }]) => {
      const labels = { [STACK_LABEL]: 'shop', ...(hasRoute && { 'shoal.domain': 'shop.example.com' }) }
      const mounts = mount ? [Mount.create({ target: mount })] : []
      const spec = ServiceSpec.create({
        annotations: Annotations.create({ name: `shop_${key}`, labels }),
        task: TaskSpec.create({ container: ContainerSpec.create({ image, env, mounts }) }),
        mode: isJob ? ServiceMode.create({ replicatedJob: { maxConcurrent: 1, totalCompletions: 1 } }) : null,
      })
      return { spec, dependsOn: needs.map((name) => `shop_${name}`), ...known }
    }),
  )
}

/** Has "a>b" if a uses b, with "?" if that is inferred, and "a!" if a is a worker. */
const describe = (project: Record<string, Given>): string =>
  [...orderOf(project)]
    .flatMap(([name, { uses, inferred, isWorker }]) => [
      ...(isWorker ? [`${name}!`] : []),
      ...[...uses].sort().map((used) => `${name}>${used}${inferred.has(used) ? '?' : ''}`),
    ])
    .join(' ')
    .replaceAll('shop_', '')

const db = { image: 'postgres:17' }
const web = { hasRoute: true }

const CASES: [string, Record<string, Given>, string][] = [
  ['depends_on is followed through others', { a: { needs: ['b'] }, b: { needs: ['c', 'gone'] }, c: {} }, 'a>b a>c b>c'],
  ['a cycle loses its last dependency', { a: { needs: ['b'] }, b: { needs: ['a'] } }, 'a>b'],
  ['without depends_on, services use the data stores', { db, web, api: {} }, 'web>db? api>db?'],
  ['a data store is known by its directory', { db: { mount: '/var/lib/mysql' }, web }, 'web>db?'],
  ['depends_on wins over an inferred order', { db: { ...db, needs: ['init'] }, init: {} }, 'db>init'],
  ['a job with the image of a data store is its client', { db, dump: { ...db, isJob: true } }, 'dump! dump>db?'],
  [
    'a service uses the hosts in its environment',
    { a: { env: ['URL=http://d:1@b/d', 'C_HOST=c', 'PEER=e:80', 'NAME=d'] }, b: {}, c: {}, d: {}, e: {} },
    'a>b? a>c? a>e?',
  ],
  [
    'of two services that name each other, the one with routes is the client',
    { api: { env: ['URL=http://web'] }, web: { ...web, env: ['URL=http://api'] } },
    'web>api?',
  ],
  ['a service with routes uses those that listen', { web, php: { listens: true } }, 'web>php?'],
  ['a worker is known by its name', { web, 'mail-worker': { listens: true } }, 'mail-worker!'],
  ['a worker is known by its connections', { web, mail: { listens: false, isTunnel: false } }, 'mail!'],
  ['a queue is a worker only if it does not listen', { queue: { listens: false }, 'job-queue': {} }, 'queue!'],
  ['a tunnel is no worker', { web, edge: { listens: false, isTunnel: true } }, ''],
  ['in doubt a service is no worker', { web, mail: {}, edge: { listens: false } }, ''],
  ['a service in a depends_on is no worker', { web: { ...web, needs: ['worker'] }, worker: {} }, 'web>worker'],
  ['a named host is no worker', { web: { ...web, env: ['URL=amqp://queue'] }, queue: {} }, 'web>queue?'],
  ['a service with routes is no worker', { worker: web }, ''],
]

for (const [title, project, expected] of CASES) test(title, (t) => void t.is(describe(project), expected))
