import { DiskStatus, Placement, Schedule, SpareImagesRequest, TaskState, VolumeStandby } from '#proto'
import { runAtOnce } from '../../../src/common/index.js'
import { SpareAssignments } from '../../../src/manager/images/spare-assignments.js'
import { planSpareImages } from '../../../src/manager/images/spare-plan.js'
import type { Store } from '../../../src/manager/store/index.js'
import { FakeClock } from '../support/fake-clock.js'
import type { ServiceOptions } from '../support/service-spec.js'
import {
  all,
  type Change,
  down,
  drained,
  GLOBAL,
  inState,
  JOB,
  onlyOn,
  remove,
  reports,
  service,
  serviceFields,
  task,
  volume,
} from '../support/state.js'
import { testTable } from '../support/table.js'

const onW1 = (options: ServiceOptions = {}, fields = {}): Change =>
  all(service('web', [], options), task('web.1', 'w1', fields))
const allowing = (...ids: string[]): ServiceOptions => ({
  task: {
    placement: Placement.create({
      constraints: ['m1', 'w2', 'w3'].filter((id) => !ids.includes(id)).map((id) => `node.id!=${id}`),
    }),
  },
})
const W2 = allowing('w2')
const architecture = (id: string, name: string): Change =>
  reports(id, { platform: { os: 'linux', architecture: name } })
const COMPLETE = inState(TaskState.TASK_COMPLETE)

testTable(
  'the node that keeps the spare copy of an image',
  [],
  (tx) => runAtOnce(planSpareImages(tx)).spares.get('app:1') ?? '',
  {
    'any other node': [/^(m1|w2|w3)$/, onW1()],
    'one that meets the constraints': ['w2', onW1(W2)],
    "one that meets the quota's": ['w3', onW1({}, { quotaConstraints: ['node.id!=m1', 'node.id!=w2'] })],
    'no other meets them': ['', onW1(onlyOn('w1'))],
    'it is down': ['', onW1(W2), down('w2')],
    'it is drained': ['', onW1(W2), drained('w2')],
    'its disk is nearly full': ['', onW1(W2), reports('w2', { disk: DiskStatus.create({ isNearlyFull: true }) })],
    ...Object.fromEntries(
      ['w2', 'w3'].map((id): [string, [string, ...Change[]]] => [
        `only ${id} has the same architecture`,
        [id, onW1(), architecture('w1', 'aarch64'), architecture(id, 'aarch64')],
      ]),
    ),
    'two replicas on one node': ['w2', onW1(W2), task('web.2', 'w1')],
    'replicas on two nodes': ['', onW1(), task('web.2', 'w3')],
    'a standby keeps it': [
      '',
      onW1(),
      volume('db', { standby: VolumeStandby.create({ nodeId: 'w3', images: ['app:1'] }) }),
    ],
    'a global service': ['', onW1(GLOBAL)],
    'a finished job': ['', onW1(JOB, COMPLETE)],
    'a scheduled job': ['w2', onW1({ ...JOB, ...W2, spec: { schedule: Schedule.create() } }, COMPLETE)],
  },
)

/** What the leader answers to w2, which has a spare copy of app:1. */
const answer =
  (declined: string[] = []): Change =>
  async (tx) => {
    const assignments = new SpareAssignments({ store: { view: () => tx } as unknown as Store, clock: new FakeClock() })
    const response = await assignments.answer(SpareImagesRequest.create({ nodeId: 'w2', held: ['app:1'], declined }))
    const lists = (['wanted', 'obsolete', 'removable'] as const).filter((list) => response[list].includes('app:1'))
    return [...lists, ...(assignments.isAssigned('w2', 'app:1') ? ['may fetch'] : [])].join(', ')
  }
const updated = all(remove('task', 'web.1'), service('web', [], { image: 'app:2' }))

testTable('what a node is told about its spare copy', [onW1(W2)], answer(), {
  'the task runs': ['wanted, removable, may fetch'],
  "the task's node is down, so it may be the last copy": ['', down('w1')],
  'the task has come here': ['', task('web.1', 'w2')],
  'a rollback would need it': ['removable', updated],
  'nothing needs it': ['obsolete, removable', updated, serviceFields('web', { previousSpec: null })],
})
testTable('a node that has declined an image', [onW1(W2)], answer(['app:1']), { 'is not chosen': ['removable'] })
