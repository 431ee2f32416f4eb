import type { FastifyInstance } from 'fastify'
import { CreateOneOffRequest, OneOffVolumes } from '#proto'
import { isOneOffContainer, type RunBody } from '../../common/api/run-stream.js'
import { conflict, invalid, newObjectId } from '../../common/index.js'
import { type ShapeOf, strictObject } from '../body.js'
import type { ApiModules } from '../contract.js'
import { RunSession } from '../one-off/run-session.js'
import { serveOneOffContainer } from '../one-off/serve-container.js'
import { hijack, MULTIPLEXED } from '../streams.js'

type P = { Params: { id: string } }

const RUN_BODY: ShapeOf<RunBody> = {
  Cmd: 'string[]',
  ImageCmd: 'boolean',
  Entrypoint: 'string',
  Env: 'string[]',
  User: 'string',
  WorkingDir: 'string',
  Tty: 'boolean',
  OpenStdin: 'boolean',
  ConsoleSize: 'uint64[]',
  Slot: 'number',
  Volumes: 'string',
}

const VOLUME_MODES: ReadonlyMap<string, OneOffVolumes> = new Map([
  ['rw', OneOffVolumes.VOLUMES_AS_SERVICE],
  ['ro', OneOffVolumes.VOLUMES_READ_ONLY],
  ['none', OneOffVolumes.VOLUMES_NONE],
])

/** `service run`: the route for clients, and the one by which their manager reaches the container. */
export function registerServiceRun(app: FastifyInstance, m: ApiModules): void {
  app.post<P>('/shoal/services/:id/run', async (request, reply) => {
    const options = parseRunBody(strictObject<RunBody>(request.body, RUN_BODY, 'run'))
    const taskId = newObjectId()
    await m.cluster.features().oneOff.create({ ...options, taskId, service: request.params.id, caller: request.caller })
    await new RunSession(m, taskId, hijack(request, reply, MULTIPLEXED)).run()
  })

  app.post<P>('/shoal/node/containers/:id/run', async (request, reply) => {
    const container = m.engine.containers.get(request.params.id)
    if (!isOneOffContainer(container.config.Labels) || container.state.status !== 'created')
      throw conflict('notOneOff', `container ${container.name} is not a new container of \`shoal service run\``)
    const streams = { stdin: true, stdout: true, stderr: true, logs: false, stream: true, detachKeys: '' }
    const attachment = await m.engine.containers.attach(container.id, { ...streams, lossless: true })
    await serveOneOffContainer(m, { id: container.id, attachment, socket: hijack(request, reply, MULTIPLEXED) })
  })
}

function parseRunBody(body: RunBody): CreateOneOffRequest {
  if (!body.Cmd?.length && !body.Entrypoint && !body.ImageCmd)
    throw invalid('noCommand', 'no command specified: give a command or an entrypoint')
  const volumes = VOLUME_MODES.get(body.Volumes ?? 'rw')
  if (volumes === undefined)
    throw invalid('badVolumes', `invalid --volumes ${JSON.stringify(body.Volumes)}: use rw, ro or none`)
  const slot = body.Slot ?? 0
  if (!Number.isInteger(slot) || slot < 0 || slot >= 2 ** 32)
    throw invalid('noSuchSlot', `invalid --slot ${slot}: give the number of a replica`)
  const consoleSize = body.ConsoleSize ?? []
  if (consoleSize.length > 0 && (consoleSize.length !== 2 || consoleSize.some((size) => size > 0xffff)))
    throw invalid('badConsoleSize', 'invalid ConsoleSize: give rows and columns, each up to 65535')
  return CreateOneOffRequest.create({
    args: body.Cmd ?? [],
    entrypoint: body.Entrypoint ?? null,
    env: body.Env ?? [],
    user: body.User ?? '',
    dir: body.WorkingDir ?? '',
    tty: body.Tty ?? false,
    openStdin: body.OpenStdin ?? false,
    consoleSize,
    slot,
    volumes,
  })
}
