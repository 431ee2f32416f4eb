// Which services keep running in a cutover, and which start when the stack opens.
import { type ContainerSpec, DeploymentStep, StepAction } from '#proto'
import { planCutoverServices } from '../../../../src/manager/deploys/rehearsals/cutover-services.js'
import type { Transaction } from '../../../../src/manager/store/index.js'
import { bind, member } from '../../support/project.js'
import * as s from '../../support/state.js'
import { type Change, mount } from '../../support/state.js'
import { testTable } from '../../support/table.js'

/** The labels of a service say what the deploy does with it, and what its node reports. */
const FACTS = 'facts'
const service = (key: string, facts = '', container: Partial<ContainerSpec> = {}, labels = {}): Change =>
  member(`shop_${key}`, container.mounts, { container, labels: { [FACTS]: facts, ...labels } })
const postgres = (facts = '', container: Partial<ContainerSpec> = {}): Change =>
  service('db', facts, { image: 'postgres:17', mounts: [mount('db')], ...container })
const web = (container: Partial<ContainerSpec> = {}, facts = ''): Change =>
  service('web', `changed ${facts}`, container, { 'shoal.domain': 'a.example:80' })

function plan(tx: Transaction): string {
  const specs = tx.list('service').map(({ spec }) => spec!)
  const having = (fact: string): string[] =>
    specs.flatMap(({ annotations }) => (annotations!.labels[FACTS]!.split(' ').includes(fact) ? annotations!.name : []))
  const steps = specs.map(({ annotations }) => {
    const { name } = annotations!
    const needed = name === 'shop_web' ? having('dependency') : []
    return DeploymentStep.create({
      name,
      action: having('changed').includes(name) ? StepAction.STEP_UPDATE : StepAction.STEP_KEEP,
      dependencies: needed.map((other) => ({ name: other, condition: 'service_started', isOptional: false })),
    })
  })
  const activity = {
    listeningServices: having('listens'),
    nonListeningServices: having('silent'),
    connections: { outbound: having('outbound'), inbound: having('called'), unknown: [] },
    observedMs: 0,
  }
  const result = planCutoverServices(tx, { specs, steps, activity, hasSetting: true })
  return (['kept', 'late', 'deferred', 'outbound'] as const)
    .flatMap((kind) => result[`${kind}Services`].map((name) => `${kind} ${name.replace('shop_', '')}`))
    .join(', ')
}

testTable(
  'a cutover leaves a service running only if its point has all that the service has acknowledged',
  [web()],
  plan,
  {
    'a database': ['kept db', postgres()],
    "a client with the database's image": ['', postgres('silent')],
    'a changed database': ['', postgres('changed')],
    'asynchronous commits': ['', postgres('', { args: ['-c', 'synchronous_commit=off'] })],
    'MySQL that writes its log once a second': [
      '',
      postgres('', { image: 'mysql:8', args: ['--innodb-flush-log-at-trx-commit=0'] }),
    ],
    'a configuration file': [
      '',
      postgres('', { mounts: [mount('db'), { ...bind('/srv/my.cnf'), target: '/etc/my.cnf' }] }),
    ],
    'another data store': ['', postgres('', { image: 'mongo:8' })],
    'a database with a domain': ['', service('db', '', { image: 'postgres:17' }, { 'shoal.domain': 'b.example:80' })],
    'Redis with a volume': ['kept redis', service('redis', '', { image: 'redis:8', mounts: [mount('redis')] })],
    'a queue with a volume': ['', service('mq', '', { image: 'rabbitmq:4', mounts: [mount('mq')] })],
    'a cache beside a database': ['kept db, kept cache', postgres(), service('cache', '', { image: 'memcached:1' })],
    'an unknown server beside a database': ['kept db', postgres(), service('api', 'listens')],
    'an unknown server without a database': ['kept api', service('api', 'listens')],
    'that server calls out': ['outbound api', service('api', 'listens outbound called')],
  },
)

testTable(
  'a cutover starts a service late unless it is a server, or another needs it',
  [web(), postgres('changed')],
  plan,
  {
    'a changed worker that calls out': ['late worker', service('worker', 'changed silent outbound')],
    'a new worker': ['late worker', service('worker', 'changed')],
    'a worker with a port for metrics': ['late worker', service('worker', 'changed listens')],
    'a worker that others call': ['', service('worker', 'changed listens called')],
    'a scheduler that listens': ['', service('scheduler', 'changed listens')],
    'a scheduler that does not': ['late scheduler', service('scheduler', 'changed silent')],
    'a bot with data': ['late bot', service('bot', 'silent outbound', { mounts: [mount('bot')] })],
    'a new service': ['', service('bot', 'changed')],
    'a plain tunnel': ['deferred tunnel', service('tunnel', 'silent outbound')],
    'a worker in depends_on': ['outbound worker', service('worker', 'silent outbound dependency')],
    'a service that a variable names': ['', service('statsd', 'silent'), web({ env: ['STATSD_HOST=shop_statsd'] })],
    'a job': ['', member('shop_cron', [], { ...s.JOB, labels: { [FACTS]: 'changed silent' } })],
  },
)
