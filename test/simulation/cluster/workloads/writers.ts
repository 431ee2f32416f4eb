// A stack with a volume for one writer, whose service is renamed, and a shared volume with start-first releases.
import { type ServiceSpec, UpdateConfig, UpdateOrder } from '#proto'
import { writersOf } from '../../../../src/common/rules/volume-writers.js'
import { equal, isInvalidNode, isRunning, isWanted } from '../../../../src/manager/objects/index.js'
import type { StoreEvent } from '../../../../src/manager/store/index.js'
import { pick } from '../../../integration/operations/generator.js'
import { createService, deployStack, serviceSpec, untilAvailable, updateService } from '../commands.js'
import type { Workload } from '../contract.js'
import type { Simulation } from '../simulation.js'
import { eventCheck } from './tasks.js'

const NAMES = ['notes_db', 'notes_postgres']
const UPLOADER = 'uploader'
const START_FIRST = { update: UpdateConfig.create({ parallelism: 1, order: UpdateOrder.START_FIRST }) }

const mounting = (volume: string, writers: string) => ({
  volumes: [volume],
  volumeLabels: { 'shoal.home': 'one', 'shoal.writers': writers },
  spec: START_FIRST,
})

const deploy = (sim: Simulation, name: string, prune: boolean): Promise<unknown> =>
  deployStack(sim, 'notes', [serviceSpec(name, mounting('pages', 'one'))], { prune })

const forced = (spec: ServiceSpec): ServiceSpec => ({
  ...spec,
  task: { ...spec.task!, forceUpdate: Number(spec.task!.forceUpdate) + 1 },
})

function* releaseDefects({ kind, object, old }: StoreEvent, sim: Simulation): Iterable<string> {
  if (kind !== 'task' || old?.serviceAnnotations?.name !== UPLOADER || !isRunning(old) || isWanted(object)) return
  const view = sim.view()
  const isRelease = !equal(old.spec, view.get('service', old.serviceId)?.spec?.task)
  if (!isRelease || old.replace !== null || isInvalidNode(view.get('node', old.nodeId))) return
  if (!view.tasksOfService(old.serviceId).some(isRunning)) yield `a release has stopped the only task of ${UPLOADER}`
}

export const writers: Workload = {
  features: ['volumes'],
  async setUp(sim) {
    await deploy(sim, NAMES[0]!, true)
    await createService(sim, UPLOADER, mounting('uploads', 'shared'))
    await untilAvailable(sim, UPLOADER)
  },
  actions: [
    {
      name: 'rename sole writer',
      run({ sim, rng }) {
        const name = pick(rng, NAMES)
        return deploy(sim, name, pick(rng, [true, false])).finally(() => sim.retry(() => deploy(sim, name, true)))
      },
    },
    { name: 'update sole writer', run: ({ sim, rng }) => updateService(sim, pick(rng, NAMES), forced) },
    {
      name: 'scale sole writer',
      async run({ sim, rng }) {
        await updateService(sim, pick(rng, NAMES), (s) => ({ ...s, mode: { ...s.mode!, replicated: { replicas: 2 } } }))
        sim.fail('sole-writer', 'two replicas were accepted')
      },
    },
    { name: 'release shared writer', run: ({ sim }) => updateService(sim, UPLOADER, forced) },
  ],
  checks: [
    {
      name: 'sole-writer',
      start: (sim, fail) =>
        sim.containerStarted.on((started) => {
          for (const { source, volumeLabels } of started.task.spec?.container?.mounts ?? [])
            for (const other of writersOf(volumeLabels) === 'one' ? sim.containers() : [])
              if (other !== started && other.mounts.has(source))
                fail(`${started.service} and ${other.service} both write to ${source}`)
        }),
    },
    eventCheck('shared-release', releaseDefects),
  ],
}
