import { createServer } from 'node:http'
import { duplexPair } from 'node:stream'
import test from 'ava'
import { Service, Task, TaskState, TaskStatus } from '#proto'
import { timerOf } from '../../../../src/common/clock.js'
import { checkDomains } from '../../../../src/manager/deploys/rehearsals/domain-checks.js'
import { named, spec } from '../../control/lab.js'

const SPEC = spec({ annotations: named('web', { 'shoal.domain': 'shop.test:80', 'shoal.domain.check': '/up' }) })

/** Checks one running task. Its node reports this failure, or for null cannot be reached. */
function check(failure: string | null) {
  let nowMs = 0
  const sleep = async (): Promise<void> => {
    nowMs += 30_000
  }
  const clock = { monotonic: () => nowMs, sleep, after: () => timerOf(() => {}) }
  const running = TaskState.TASK_RUNNING
  const task = Task.create({ id: 't', slot: 1, desiredState: running, status: TaskStatus.create({ state: running }) })
  const view = { byName: () => Service.create({ spec: SPEC }), tasksOfService: () => [task], get: () => task }
  const connectToNode = async () => {
    if (failure === null) throw new Error('the node is down')
    const [client, server] = duplexPair()
    const answer = JSON.stringify({ Failure: failure, IsClosed: false })
    createServer((_, response) => response.end(answer)).emit('connection', server)
    return client
  }
  const modules = { clock, connectToNode, store: { view: () => view } } as never
  return checkDomains(modules, [{ name: 'web', spec: SPEC }], {
    portTimeoutMs: 0,
    onWait: async () => {},
    signal: new AbortController().signal,
  })
}

test("the code of a failed check says whether the node has failed, whatever the task's answer says", async (t) => {
  t.is(await check(''), null)
  t.like(await check('its node could not be asked'), { code: 'checkFailed' })
  t.deepEqual(await check(null), {
    code: 'nodeFailed',
    message: 'service web: its check of shop.test/up has failed: its node could not be asked: the node is down',
  })
})
