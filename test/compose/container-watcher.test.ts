import { PassThrough } from 'node:stream'
import test from 'ava'
import type { EngineClient } from '../../src/common/engine-client.js'
import { ContainerWatcher } from '../../src/compose/executor/container-watcher.js'

const running = (StartedAt: string) => ({ Status: 'running', ExitCode: 0, StartedAt })
const exited = (ExitCode: number) => ({ Status: 'exited', ExitCode })

/** Waits as `up --wait` does, for a container that has these states in turn. Returns how many were not inspected. */
async function waitFor(states: object[], signal?: AbortSignal, exitCode = '1'): Promise<number> {
  const events = new PassThrough()
  const get = async () => {
    const State = states.shift()
    if (states.length > 0)
      events.write(`${JSON.stringify({ Action: 'die', Actor: { ID: 'a', Attributes: { exitCode } } })}\n`)
    return { Id: 'a', Name: '/a', Config: {}, State }
  }
  const watcher = new ContainerWatcher({ get, stream: async () => events } as unknown as EngineClient, 'p', {
    sleep: async () => {},
    monotonic: () => -10_000 * states.length,
  })
  await watcher.until('a', 'running_or_healthy', signal).finally(() => watcher.close())
  return states.length
}

test('a container without a health check is ready when the same run is seen twice', async (t) => {
  t.is(
    await waitFor([running('1'), { Status: 'restarting' }, running('2'), running('3'), running('3'), running('3')]),
    0,
  )
})

test('a container that fails right after its start is not ready', async (t) => {
  await t.throwsAsync(waitFor([running('1'), exited(3), exited(3)]), { message: 'container a exited (3)' })
  await t.throwsAsync(waitFor([running('1'), running('2')], AbortSignal.abort()), { message: /^timeout: container a/ })
})

test('a container that ran and then succeeded is no failure, and a healthy one is not inspected again', async (t) => {
  t.is(await waitFor([running('1'), exited(0)]), 0)
  t.is(await waitFor([{ ...running('1'), Health: { Status: 'healthy' } }, exited(3)]), 1)
})

const restarting = (count: number) => Array.from({ length: count }, () => ({ Status: 'restarting', ExitCode: 1 }))

test('a short command that succeeds and is restarted is ready, also if only its events show that', async (t) => {
  t.is(await waitFor([{ Status: 'restarting', ExitCode: 0 }, running('1')]), 1)
  t.true((await waitFor([...'123456'].map(running), undefined, '0')) > 0)
})

test('a container that keeps failing ends the wait, unless it recovers in time or there is a timeout', async (t) => {
  const recovers = [running('1'), running('1')]
  t.is(await waitFor([...restarting(7), ...recovers]), 0)
  await t.throwsAsync(waitFor([...restarting(20), ...recovers]), {
    message: /^container a keeps restarting, last with exit code 1/,
  })
  t.is(await waitFor([...restarting(20), ...recovers], new AbortController().signal), 0)
})
