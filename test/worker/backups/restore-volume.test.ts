import test from 'ava'
import { StageVolumeOperation } from '#proto'
import type { OperationContext } from '../../../src/worker/backups/backup-volume.js'
import { stageVolume } from '../../../src/worker/backups/restore-volume.js'

test('a restore is refused while a container that is no task has the volume mounted', async (t) => {
  const restore = (status: string, Labels = {}, name = 'db') => {
    const container = { name: 'app', state: { status }, config: { Labels }, mounts: [{ type: 'volume', name }] }
    const ctx = { engine: { containers: { list: () => [container] } } } as unknown as OperationContext
    const volumes = { stage: () => Promise.reject(new Error('staging')) }
    return stageVolume(ctx, volumes, 'copy', StageVolumeOperation.create({ volume: 'db' }))
  }
  for (const status of ['running', 'paused'])
    await t.throwsAsync(restore(status), { message: /in use by container app, which is not a task: stop it first/ })
  await t.throwsAsync(restore('exited'), { message: 'staging' })
  await t.throwsAsync(restore('running', { 'com.docker.swarm.task.id': 't' }), { message: 'staging' })
  await t.throwsAsync(restore('running', {}, 'other'), { message: 'staging' })
})
