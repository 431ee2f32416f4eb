import { type Mount, TaskReadiness, TaskState, UpdateConfig, UpdateOrder } from '#proto'
import { availability } from '../../../src/manager/availability/index.js'
import type { ServiceOptions } from '../support/service-spec.js'
import {
  type Change,
  down,
  ENDED,
  GLOBAL,
  inState,
  JOB,
  mount,
  readOnly,
  service,
  task,
  unregistered,
} from '../support/state.js'
import { admissionOf, problemsOf, testTable } from '../support/table.js'

const minimum = (value: string, replicas = 2): ServiceOptions => ({
  replicas,
  labels: { 'shoal.min-available': value },
})
const startFirst = (...mounts: Mount[]): Change =>
  service('app', mounts, { ...minimum('2'), spec: { update: UpdateConfig.create({ order: UpdateOrder.START_FIRST }) } })
const health = (value: string, options: ServiceOptions = {}): Change =>
  service('app', [], { labels: { 'shoal.health': value }, ...options })
const BLOCKS = /would block every update/

testTable('a minimum has to let tasks be replaced', [], admissionOf(availability, 'app'), {
  'no replicas': [/use shoal service stop/, service('app', [], minimum('1', 0))],
  'no replicas and no minimum': ['', service('app', [], minimum('0', 0))],
  'too few nodes': [/with 4 nodes can never be met: add nodes/, service('app', [], { ...minimum('5'), ...GLOBAL })],
  'stop-first': [BLOCKS, service('app', [], minimum('2'))],
  'start-first': ['', startFirst(mount('db'))],
  'a volume with a home': [BLOCKS, startFirst(mount('db', { 'shoal.home': 'one' }))],
  'read-only': ['', startFirst(readOnly('db', { 'shoal.home': 'one' }))],
  shared: ['', startFirst(mount('db', { 'shoal.home': 'one', 'shoal.writers': 'shared' }))],
  'one writer': [BLOCKS, startFirst(mount('db', { 'shoal.writers': 'one' }))],
  'suggested for volumes of slots': [
    /set the label shoal.min-available=1/,
    service('app', [mount('db{{.Task.Slot}}')], { replicas: 2 }),
  ],
  'not for one replica': ['', service('app', [mount('db{{.Task.Slot}}')])],
  'nor for other volumes': ['', service('app', [readOnly('db{{.Task.Slot}}'), mount('logs')], { replicas: 2 })],
})

testTable('readiness needs a service', [], admissionOf(availability, 'app'), {
  liveness: ['', health('liveness')],
  'a job': [/does not apply to jobs/, health('readiness', JOB)],
  'a node is joining': ['', unregistered('w4'), health('readiness')],
})
testTable('a rollback is not refused for its minimum', [], admissionOf(availability, 'app', true), {
  'too high': ['', service('app', [], minimum('3'))],
})

testTable(
  'a task that is not ready is critical if no other is',
  [
    health('readiness'),
    task('app.1', 'w1', inState(TaskState.TASK_RUNNING, { readiness: TaskReadiness.READINESS_UNHEALTHY })),
  ],
  problemsOf(availability.problems),
  {
    alone: [/^critical task_not_ready app: 0 of 1/, task('app.2', 'w2', ENDED)],
    'one of two': [/^task_not_ready app: 1 of 2/, task('app.2', 'w2')],
    'its node is down': ['', down('w1')],
  },
)
