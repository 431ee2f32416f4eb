import test from 'ava'
import { Task } from '#proto'
import { type Executor, type VolumeAgent, withVolumes } from '../../../src/worker/index.js'

test('a task whose volume has a home is drained like any other', async (t) => {
  const signals: AbortSignal[] = []
  const drain = async (signal: AbortSignal): Promise<void> => void signals.push(signal)
  const executor = withVolumes({ controller: () => ({ drain }) } as unknown as Executor, {} as VolumeAgent)
  const task = Task.create({ volumes: [{ name: 'data', copyId: 'copy', members: [] }] })
  const { signal } = new AbortController()
  await executor.controller(task, { secret: () => null, config: () => null }).drain?.(signal)
  t.deepEqual(signals, [signal])
})
