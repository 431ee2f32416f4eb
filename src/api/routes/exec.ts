import type { FastifyInstance } from 'fastify'
import { conflict, type Int64, invalid, ShoalError } from '../../common/index.js'
import { type ContainerView, parseDetachKeys } from '../../engine/index.js'
import { object } from '../body.js'
import type { ApiModules } from '../contract.js'
import { EXEC_BODY } from '../convert/container-shape.js'
import { type Query, terminalSize } from '../query.js'
import { atLeast, frame, hijack, pump, streamType, waitForHeadersRead } from '../streams.js'

interface ExecBody {
  AttachStdin?: boolean
  AttachStdout?: boolean
  AttachStderr?: boolean
  ConsoleSize?: [Int64, Int64] | null
  DetachKeys?: string
  Tty?: boolean
  Env?: string[] | null
  Cmd?: string[] | null
  Privileged?: boolean
  User?: string
  WorkingDir?: string
}

/** Time for a client to read the headers, in ms. Over TCP the daemon can only see that they have arrived. */
const HEADER_FLUSH_DELAY_MS = 20

/** The calls about commands in running containers. */
export function registerExec(app: FastifyInstance, m: ApiModules): void {
  const { containers } = m.engine

  app.post<{ Params: { id: string } }>('/containers/:id/exec', async (request, reply) => {
    const b = object<ExecBody>(request.body, EXEC_BODY, 'exec')
    if (!b.Cmd || b.Cmd.length === 0) throw invalid('noCommand', 'No exec command specified')
    const c: ContainerView = containers.get(request.params.id)
    if (c.state.status === 'paused')
      throw conflict('paused', `Container ${request.params.id} is paused, unpause the container before exec`)
    const id = await containers.execCreate(c.id, {
      cmd: b.Cmd,
      env: b.Env ?? [],
      user: b.User ?? '',
      workingDir: b.WorkingDir ?? '',
      tty: b.Tty ?? false,
      attachStdin: b.AttachStdin ?? false,
      attachStdout: b.AttachStdout ?? false,
      attachStderr: b.AttachStderr ?? false,
      privileged: b.Privileged ?? false,
      detachKeys: b.DetachKeys ?? '',
      ...(b.ConsoleSize ? { consoleSize: b.ConsoleSize } : {}),
    })
    app.execs.add(id, c.id, request)
    reply.code(201)
    return { Id: id }
  })

  app.post<{ Params: { id: string } }>('/exec/:id/start', async (request, reply) => {
    const b = object<{ Detach?: boolean; Tty?: boolean; ConsoleSize?: [Int64, Int64] | null }>(
      request.body,
      { Detach: 'boolean', Tty: 'boolean', ConsoleSize: 'uint64[]' },
      'exec start',
    )
    const exec = containers.execInspect(request.params.id)
    if (b.Detach) {
      await containers.execStart(exec.id, null)
      return reply.code(200).send()
    }
    try {
      containers.execCheckStart(exec.id)
    } catch (e) {
      // The error is in the stream, as with dockerd. Compose starts an exec once to attach and once to run it, and
      // accepts no refusal.
      if (!(e instanceof ShoalError) || !['execRunning', 'execEnded'].includes(e.code)) throw e
    }
    // As with dockerd, the request decides whether the stream is raw, whatever the process has.
    const isRaw = b.Tty === true
    // The headers are sent before the process is started, as by dockerd. Some clients read them line by line, and what
    // follows from the bare socket. They would lose what arrives together with the headers.
    const socket = hijack(request, reply, streamType(request.apiVersion, isRaw))
    socket.on('error', () => socket.destroy())
    try {
      const attachment = await containers.execStart(exec.id, {
        tty: isRaw,
        detachKeys: exec.detachKeys,
        ...(b.ConsoleSize ? { consoleSize: b.ConsoleSize } : {}),
      })
      await pump(m, socket, attachment!, !isRaw)
    } catch (e) {
      // For the same clients, this waits until they have read the headers.
      await m.clock.sleep(HEADER_FLUSH_DELAY_MS)
      await waitForHeadersRead(m, socket)
      // The error is in the stream. Clients then get the exit code from exec inspect.
      const data = Buffer.from(`${e instanceof ShoalError ? e.message : String(e)}\r\n`)
      socket.end(isRaw ? data : frame({ stream: 'stdout', data }))
      if (!(e instanceof ShoalError)) m.logger.error('failed to start exec', { error: e })
    }
    return reply
  })

  app.post<{ Params: { id: string } }>('/exec/:id/resize', async (request, reply) => {
    const { width, height } = terminalSize(request.query as Query)
    await containers.execResize(request.params.id, width, height)
    return reply.code(200).send()
  })

  app.get<{ Params: { id: string } }>('/exec/:id/json', async (request) => {
    const e = containers.execInspect(request.params.id)
    return {
      ID: e.id,
      Running: e.running,
      // Up to API 1.41 the exit code was 126, whatever kept the command from running.
      ExitCode: e.neverRan && !atLeast(request.apiVersion, '1.42') ? 126 : e.exitCode,
      ProcessConfig: {
        tty: e.tty,
        entrypoint: e.entrypoint,
        arguments: e.arguments,
        privileged: e.privileged,
        user: e.user,
      },
      OpenStdin: e.openStdin,
      OpenStderr: e.openStderr,
      OpenStdout: e.openStdout,
      CanRemove: !e.running && e.exitCode !== null,
      ContainerID: e.containerId,
      // These are bytes, as Go writes them.
      DetachKeys: e.detachKeys ? Buffer.from(parseDetachKeys(e.detachKeys)).toString('base64') : '',
      Pid: e.pid,
    }
  })
}
