import test from 'ava'
import { TaskState } from '#proto'
import { byCreation, clusterMs } from '../../../../src/manager/objects/index.js'
import { TaskHistory } from '../../../../src/manager/problems/task-history.js'
import { RUNS } from '../../support/cluster.js'
import { TestStack } from './stack.js'

for (const runMs of [20_000, 90_000, 500_000])
  test(`stack wait succeeds only while status reports no crash loop, for tasks that fail after ${runMs / 1000} s`, async (t) => {
    const s = await TestStack.create()
    s.behaviours.set('late', { ...RUNS, runMs, end: TaskState.TASK_FAILED })
    t.is(await s.deploy({ web: { image: 'late', replicas: 1 } }), 'succeeded')
    const seen = () => {
      const slot = s.store.view().tasksOfService(s.named('web')!.id).toSorted(byCreation)
      const context = { nowMs: clusterMs(s.store.now()), nodeName: () => '', isLost: () => false }
      return {
        isReported: new TaskHistory([slot], false, context).crashLoop() !== null,
        succeeds: s.state() === 'succeeded',
      }
    }
    await s.clock.advance(4 * runMs)
    for (let i = 0; i < 8; i++) {
      await s.clock.advance(runMs / 4)
      t.deepEqual(seen(), { isReported: true, succeeds: false })
    }
    s.behaviours.set('late', RUNS)
    await s.clock.advance(5 * runMs)
    t.deepEqual(seen(), { isReported: false, succeeds: true })
  })
