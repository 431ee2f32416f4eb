import { PassThrough } from 'node:stream'
import test from 'ava'
import type { EngineClient } from '../../src/common/engine-client.js'
import { ContainerWatcher } from '../../src/compose/executor/container-watcher.js'

const running = (StartedAt: string) => ({ Status: 'running', ExitCode: 0, StartedAt })
const exited = (ExitCode: number) => ({ Status: 'exited', ExitCode })

/** Waits as `up --wait` does, for a container that has these states in turn. Returns how many were not inspected. */
async function waitFor(states: object[], signal?: AbortSignal): Promise<number> {
  const events = new PassThrough()
  const get = async () => {
    const State = states.shift()
    if (states.length > 0) events.write(`${JSON.stringify({ Action: 'die', Actor: { ID: 'a' } })}\n`)
    return { Id: 'a', Name: '/a', Config: {}, State }
  }
  const watcher = new ContainerWatcher({ get, stream: async () => events } as unknown as EngineClient, 'p', {
    sleep: async () => {},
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
