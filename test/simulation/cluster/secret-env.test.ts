import test from 'ava'
import { FileTarget, SecretSpec } from '#proto'
import { FEATURES } from '../../../src/common/rules/features.js'
import { create, untilAvailable, updateService } from './commands.js'
import { runScript, ScriptedCluster } from './scripted-cluster.js'

test('an older node gets no task with variables from secrets', (t) =>
  runScript({ hosts: ['m1', 'w1'] }, async (sim) => {
    const cluster = new ScriptedCluster(sim)
    const secret = SecretSpec.create({ annotations: { name: 'pw', labels: {} }, data: Buffer.from('x') })
    const { object } = await create(sim, { secret })
    const secrets = [{ secretId: object!.secret!.id, secretName: 'pw', target: FileTarget.create({ name: 'pw' }) }]
    await cluster.createService('web', { replicas: 0 })
    await updateService(sim, 'web', (spec) => ({
      ...spec,
      task: {
        ...spec.task!,
        container: { ...spec.task!.container!, secrets, labels: { 'shoal.secret-env': 'PW=pw' } },
      },
    }))
    await cluster.describe('w1', { features: FEATURES.filter((name) => name !== 'secret-env') })
    await updateService(sim, 'web', (spec) => ({ ...spec, mode: { ...spec.mode!, replicated: { replicas: 2 } } }))
    await untilAvailable(sim, 'web')
    t.deepEqual(cluster.hostsOf('web'), ['m1', 'm1'])
  }))
