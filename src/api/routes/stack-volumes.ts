import type { FastifyInstance } from 'fastify'
import { COMPOSE_PROJECT_LABEL } from '../../common/api/compose-host.js'
import { STACK_LABEL } from '../../common/index.js'
import { reportObjects } from '../audit/report.js'
import type { ApiModules } from '../contract.js'
import { bool, type Query, text } from '../query.js'
import { listStackVolumes, removeStackVolumes } from '../stack-volumes.js'
import { removeVolume } from './volumes.js'

type P = { Params: { name: string } }

/** How long a node waits for the containers of removed tasks to release a volume, and how often it checks, in ms. */
const RELEASE_TIMEOUT_MS = 30_000
const RELEASE_POLL_INTERVAL_MS = 100

/** Lists and removes the volumes that nodes have created for a stack (docs/api.md). A node shows managers no other volumes. */
export function registerStackVolumes(app: FastifyInstance, m: ApiModules): void {
  app.get('/shoal/node/volumes', async (request) => {
    const stack = text(request.query as Query, 'stack')
    // A plugin that does not answer contributes no volumes.
    const all = await m.engine.volumes.list(() => {})
    return {
      Volumes: all
        .filter((v) => v.labels?.[STACK_LABEL] === stack)
        .map((v) => ({ Name: v.name, Driver: v.driver, Options: v.options, Labels: v.labels })),
    }
  })

  app.post('/shoal/node/volumes/remove', async (request) => {
    const q = request.query as Query
    const name = text(q, 'name')
    const deadlineMs = m.clock.monotonic() + RELEASE_TIMEOUT_MS
    while (m.engine.volumes.users(name).length > 0 && m.clock.monotonic() < deadlineMs)
      await m.clock.sleep(RELEASE_POLL_INTERVAL_MS)
    // Another node may have removed the volume of a plugin.
    const volume = (await m.engine.volumes.list(() => {})).find((v) => v.name === name)
    if (!volume) return { IsRemoved: true }
    const owner = volume.labels?.[STACK_LABEL] ?? (bool(q, 'compose') && volume.labels?.[COMPOSE_PROJECT_LABEL])
    const IsRemoved = owner === text(q, 'stack')
    if (IsRemoved) await removeVolume(m, name, false)
    return { IsRemoved }
  })

  app.get<P>('/shoal/stacks/:name/volumes', (request) => listStackVolumes(m, request.params.name))

  app.delete<P>('/shoal/stacks/:name/volumes', async (request) => {
    const stack = request.params.name
    const result = await removeStackVolumes(m, stack, request.caller)
    reportObjects(
      request,
      result.Removed.map((name) => ({ name, stack })),
    )
    return result
  })
}
