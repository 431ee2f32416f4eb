import test from 'ava'
import { ContainerWatcher } from '../../src/compose/executor/container-watcher.js'
import { FakeClock } from '../manager/support/fake-clock.js'
import { ContainerModel } from './container-model.js'

/** Waits as `up --wait` does, for a container that runs and then takes these steps. A number is a time in ms. */
async function waitFor(steps: (string | number)[], signal?: AbortSignal, warnings: number[] = []): Promise<string> {
  const [daemon, clock] = [new ContainerModel(), new FakeClock()]
  const watcher = new ContainerWatcher(daemon.api, 'p', clock)
  daemon.act('a start')
  if (steps[0] === 'health starting') daemon.act('a health starting')
  const result = watcher
    .until('a', 'running_or_healthy', signal, (code) => warnings.push(code))
    .then(
      () => 'ready',
      (e: Error) => e.message,
    )
  await clock.settle()
  for (const step of steps) {
    if (typeof step === 'string' && step !== 'disconnect') for (const s of step.split(', ')) daemon.act(`a ${s}`)
    if (step === 'disconnect') daemon.events.destroy()
    else daemon.deliver()
    await clock.advance(typeof step === 'number' ? step : 0)
  }
  watcher.close()
  return Promise.race([result, 'waiting'])
}

test('a container without a health check is ready when the same run is seen twice', async (t) => {
  const steps = ['restarting 1', 500, 'start', 'restarting 1, start', 500]
  t.is(await waitFor(steps), 'waiting')
  t.is(await waitFor([...steps, 500]), 'ready')
})

test('a container that fails right after its start is not ready', async (t) => {
  t.is(await waitFor(['exited 3', 500]), 'container a exited (3)')
  t.regex(await waitFor(['restarting 1, start', 500], AbortSignal.abort()), /^timeout: container a/)
})

test('a container that ran and then succeeded is no failure, and a healthy one is not inspected again', async (t) => {
  t.is(await waitFor(['exited 0', 500]), 'ready')
  t.is(await waitFor(['health starting', 'health healthy', 'exited 3']), 'ready')
})

test('a short command that succeeds and is restarted is ready, also if only its events show that', async (t) => {
  t.is(await waitFor(['restarting 0', 500]), 'ready')
  t.is(await waitFor(['restarting 0, start', 500]), 'ready')
})

test('a container that keeps failing causes one warning, and is ready however late it recovers', async (t) => {
  const failures = Array.from({ length: 20 }, () => ['restarting 1', 10_000, 'start']).flat()
  t.is(await waitFor(failures), 'waiting')
  for (const signal of [undefined, new AbortController().signal]) {
    const warnings: number[] = []
    t.is(await waitFor([...failures, 500], signal, warnings), 'ready')
    t.deepEqual(warnings, [1])
  }
})

test('a restart that is cancelled without an event ends the wait', async (t) => {
  t.is(await waitFor(['restarting 1', 5000, 'cancel', 1000]), 'container a exited (1)')
})

test('after the event stream has ended, a wait subscribes again', async (t) => {
  t.is(await waitFor(['health starting', 'disconnect', 5000]), 'waiting')
  t.is(await waitFor(['health starting', 'disconnect', 'health healthy']), 'ready')
})

test('a start waits for the late exit event of the run before it', async (t) => {
  const daemon = new ContainerModel()
  const watcher = new ContainerWatcher(daemon.api, 'p')
  daemon.act('a start')
  await watcher.open()
  daemon.act('a exited 0')
  const run = watcher.awaitEvents('a').then(() => watcher.table.rows.get('a')?.run)
  await new FakeClock().settle()
  daemon.deliver()
  t.is(await run, 'none')
})

test('a container that has failed while others were waited for fails the wait', async (t) => {
  const daemon = new ContainerModel()
  const watcher = new ContainerWatcher(daemon.api, 'p', new FakeClock())
  for (const step of ['a start', 'b start', 'c start', 'b exited 0', 'c exited 3']) daemon.act(step)
  await t.notThrowsAsync(watcher.requireNoFailure(['a', 'b']))
  await t.throwsAsync(watcher.requireNoFailure(['a', 'c']), { message: /exited \(3\)$/ })
  watcher.close()
})
