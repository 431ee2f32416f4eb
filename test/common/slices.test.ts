import test from 'ava'
import {
  forEachInSteps,
  mapInSteps,
  runInSlices,
  SLICE_MAX_MS,
  SLICE_MS,
  SLICE_STEPS,
  type Steps,
  timerOf,
} from '../../src/common/index.js'
import { FakeClock } from '../manager/support/fake-clock.js'

const numbers = (length: number): number[] => Array.from({ length }, (_, i) => i)

test('short work ends at once, without a timer', async (t) => {
  const steps = mapInSteps([1, 2, 3], (n) => n * 2)
  t.deepEqual(await runInSlices(steps, { clock: new FakeClock() }), [2, 4, 6])
})

test('long work alternates with other work, and a timer runs between any two slices', async (t) => {
  const clock = new FakeClock()
  const runs: { name: string; steps: number }[] = []
  const record = (name: string): void => {
    if (runs.at(-1)?.name !== name) runs.push({ name, steps: 0 })
    runs.at(-1)!.steps++
  }
  const work = (name: string, slices: number): Promise<void> =>
    runInSlices(
      forEachInSteps(numbers(slices * SLICE_STEPS - 1), () => record(name)),
      { clock, isDeferred: true },
    )
  const done = Promise.all([work('long', 3), work('short', 2)])
  const heartbeat = (): void => {
    record('timer')
    if (runs.length < 10) clock.after(0, heartbeat)
  }
  clock.after(0, heartbeat)
  await clock.advance(0)
  await done
  t.is(runs.map((r) => r.name).join(' '), 'long timer short timer long timer short timer long timer')
  t.is(Math.max(...runs.map((r) => r.steps)), SLICE_STEPS)
})

test('slow steps end a slice by the clock, and an abort ends the work', async (t) => {
  let count = 0
  const clock = new FakeClock()
  clock.monotonic = () => (count * SLICE_MS) / 300
  const abort = new AbortController()
  const steps = forEachInSteps(numbers(SLICE_STEPS), () => count++)
  const failed = t.throwsAsync(runInSlices(steps, { clock, signal: abort.signal }), { message: 'stopped' })
  t.is(count, 300)
  abort.abort(new Error('stopped'))
  await clock.advance(0)
  await failed
  t.is(count, 300)
})

test('in a busy process, a slice takes as long as the other work before it, up to a limit', async (t) => {
  const STEPS_PER_MS = 20
  let [steps, otherMs] = [0, 0]
  const clock = new FakeClock()
  const timers: (() => void)[] = []
  clock.monotonic = () => steps / STEPS_PER_MS + otherMs
  clock.after = (_, fn) => {
    timers.push(fn)
    return timerOf(() => {})
  }
  const done = runInSlices(
    forEachInSteps(numbers(SLICE_STEPS), () => steps++),
    { clock },
  )
  const sliceMs = [1, 40, 2000, 1].map((ms) => {
    const before = steps
    otherMs += ms
    timers.shift()!()
    return (steps - before) / STEPS_PER_MS
  })
  t.deepEqual(sliceMs, [SLICE_MS, 40, SLICE_MAX_MS, SLICE_MS])
  while (timers.length > 0) timers.shift()!()
  await done
})

test('an error ends only its own work', async (t) => {
  const clock = new FakeClock()
  function* failing(): Steps {
    yield
    throw new Error('broken')
  }
  const failed = t.throwsAsync(runInSlices(failing(), { clock, isDeferred: true }), { message: 'broken' })
  const other = runInSlices(mapInSteps([1], String), { clock, isDeferred: true })
  await clock.advance(0)
  await failed
  t.deepEqual(await other, ['1'])
})
