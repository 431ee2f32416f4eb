// The page's actions. Each makes the calls of the command with the same name.
import { isDeepStrictEqual } from 'node:util'
import type { CallOptions, EngineClient } from '../../common/api/engine-client.js'
import type { NodeJson } from '../../common/api/node.js'
import type { ServiceJson } from '../../common/api/service.js'
import { servicePlatforms } from '../../common/api/service-platforms.js'
import type { ServiceSpecJson } from '../../common/api/service-spec.js'
import { pinImage, scaleSpec } from '../../common/api/service-updates.js'
import type { Action, ActionResult } from '../protocol.js'
import type { LabControl } from './contract.js'
import { HttpError, messageOf } from './engine-calls.js'

/** How often an object is read and written while others update it too. */
const ATTEMPTS = 5

type ActionOf<T extends Action['type']> = Extract<Action, { type: T }>

const result = (message: string, details: readonly string[] = []): ActionResult => ({ message, details })

export async function runAction(action: Action, engine: EngineClient, lab?: LabControl): Promise<ActionResult> {
  switch (action.type) {
    case 'scale':
      return scale(engine, action)
    case 'update-image':
      return updateImage(engine, action)
    case 'rollback':
      return rollBack(engine, action.serviceId)
    case 'restart': {
      const { ID, Spec } = await engine.get<ServiceJson>(`/services/${action.serviceId}`)
      await engine.post(`/shoal/services/${ID}/restart`)
      return result(
        Spec.Mode?.ReplicatedJob || Spec.Mode?.GlobalJob ? `Running ${Spec.Name}.` : `Restarting ${Spec.Name}.`,
      )
    }
    case 'availability':
      return setAvailability(engine, action)
    case 'rebalance':
      return rebalance(engine, action.isDryRun)
    default:
      if (!lab) throw new HttpError(409, 'the engine is not a host of a lab on this machine')
      return changeLab(lab, action)
  }
}

/** Docker has no status for a version conflict, only this text. */
async function retryOnConflict<T>(update: () => Promise<T>): Promise<T> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await update()
    } catch (e) {
      if (attempt === ATTEMPTS || !messageOf(e).includes('update out of sequence')) throw e
    }
  }
}

function updateService(
  engine: EngineClient,
  id: string,
  change: (spec: ServiceSpecJson) => object | Promise<object>,
  query: CallOptions['query'] = {},
): Promise<{ readonly name: string; readonly warnings: readonly string[] }> {
  return retryOnConflict(async () => {
    const { ID, Version, Spec } = await engine.get<ServiceJson>(`/services/${id}`)
    const { Warnings } = await engine.post<{ Warnings: string[] | null }>(`/services/${ID}/update`, {
      query: { version: Version.Index, ...query },
      body: await change(Spec),
    })
    return { name: Spec.Name, warnings: Warnings ?? [] }
  })
}

async function scale(engine: EngineClient, { serviceId, replicas }: ActionOf<'scale'>): Promise<ActionResult> {
  const { name, warnings } = await updateService(engine, serviceId, (spec) => {
    const scaled = { ...spec }
    scaleSpec(scaled, replicas)
    return scaled
  })
  return result(`Scaled ${name} to ${replicas}.`, warnings)
}

async function updateImage(engine: EngineClient, action: ActionOf<'update-image'>): Promise<ActionResult> {
  const { image, platforms, warning } = await pinImage(engine, action.image)
  const { name, warnings } = await updateService(
    engine,
    action.serviceId,
    async (spec) => {
      const oldImage = spec.TaskTemplate?.ContainerSpec?.Image
      const Platforms = await servicePlatforms(engine, spec, { image, platforms, oldImage })
      const TaskTemplate = {
        ...spec.TaskTemplate,
        ContainerSpec: { ...spec.TaskTemplate?.ContainerSpec, Image: image },
        ...(Platforms && { Placement: { ...spec.TaskTemplate?.Placement, Platforms } }),
      }
      return { ...spec, TaskTemplate }
    },
    { registryAuthFrom: 'spec' },
  )
  return result(
    `Updating ${name} to ${action.image}.`,
    warning ? [warning.replaceAll('\n', ' '), ...warnings] : warnings,
  )
}

async function rollBack(engine: EngineClient, id: string): Promise<ActionResult> {
  let first: ServiceSpecJson | undefined
  const unchanged = (spec: ServiceSpecJson): object => {
    first ??= spec
    // A second attempt must not undo the update that the first one conflicted with.
    if (!isDeepStrictEqual(spec, first))
      throw new HttpError(409, `service ${spec.Name} was updated meanwhile: check it, then roll back again`)
    return spec
  }
  const { name, warnings } = await updateService(engine, id, unchanged, { rollback: 'previous' })
  return result(`Rolling back ${name}.`, warnings)
}

async function setAvailability(engine: EngineClient, action: ActionOf<'availability'>): Promise<ActionResult> {
  const node = await retryOnConflict(async () => {
    const found = await engine.get<NodeJson>(`/nodes/${action.nodeId}`)
    await engine.post(`/nodes/${found.ID}/update`, {
      query: { version: found.Version.Index },
      body: { ...found.Spec, Availability: action.availability },
    })
    return found
  })
  const name = node.Spec.Name || node.Description.Hostname
  if (action.availability === 'drain') return result(`Draining ${name}.`)
  return result(`${name} is ${action.availability === 'pause' ? 'paused' : 'active'}.`)
}

interface RebalanceJson {
  readonly Moves: readonly { Service: string; Slot: number; From: string; To: string }[]
  readonly Skipped: readonly { Service: string; Reason: string }[]
  readonly Remaining?: number
}

async function rebalance(engine: EngineClient, isDryRun: boolean): Promise<ActionResult> {
  const { Moves, Skipped, Remaining } = await engine.post<RebalanceJson>('/shoal/rebalance', {
    body: { DryRun: isDryRun },
  })
  const tasks = `${Moves.length} task${Moves.length === 1 ? '' : 's'}`
  const summary = result(
    Moves.length === 0 ? 'No task needs to move.' : isDryRun ? `${tasks} would move.` : `Moving ${tasks}.`,
    [
      ...Moves.map((move) => `${move.Service}.${move.Slot}: ${move.From} to ${move.To}`),
      ...Skipped.map(({ Service, Reason }) => `${Service} is skipped: ${Reason}`),
      ...(Remaining ? [`${Remaining} more moves need another rebalance`] : []),
    ],
  )
  return Moves.length === 0 ? { ...summary, isEmpty: true } : summary
}

async function changeLab(
  lab: LabControl,
  action: ActionOf<'lab-power' | 'lab-partition' | 'lab-heal'>,
): Promise<ActionResult> {
  if (action.type === 'lab-power') {
    await lab.setPower(action.host, action.isOn)
    return result(`${action.host} is powered ${action.isOn ? 'on' : 'off'}.`)
  }
  if (action.type === 'lab-partition') {
    await lab.partition(action.from, action.to)
    return result(`${action.from} is partitioned from ${action.to ?? 'all other hosts'}.`)
  }
  await lab.heal()
  return result('All hosts reach each other.')
}
