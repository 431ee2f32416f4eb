import { randomUUID } from 'node:crypto'
import { Control, LLBBridge, type Result, type RpcDetail, RpcStatus } from '#proto/buildkit'
import { ShoalError } from '../../common/errors.js'
import { Exit } from '../command.js'
import type { BuildKitClient } from './buildkit-client.js'
import { failedOutput, type ProgressDisplay } from './progress.js'
import type { BuildRequest } from './request.js'
import { errorLines } from './source-lines.js'

const FRONTEND = 'dockerfile.v0'
/** How long to wait for more progress after a failure, in ms. The stream of a build that never began has no end. */
const STATUS_IDLE_MS = 2000
const never = new AbortController().signal

/** Runs a build and shows its steps. Resolves with the exporter response. */
export async function solve(
  engine: BuildKitClient,
  request: BuildRequest,
  progress: ProgressDisplay,
): Promise<Readonly<Record<string, string>>> {
  const answer = await withSession(engine, request, progress, (ref, session) =>
    engine.connection.ask(
      Control.Solve,
      {
        ...{ ref, session, ...exportOptions(request) },
        frontend: FRONTEND,
        frontendAttributes: { ...request.attributes },
        frontendInputs: { ...request.inputs },
      },
      never,
    ),
  )
  return answer.exporterResponse
}

/** Where the result goes, and which caches are used. */
function exportOptions({ offered: { outputs }, cacheFrom, cacheTo, entitlements }: BuildRequest) {
  return {
    exporters: outputs.map(({ type, attributes }) => ({ type, attributes: { ...attributes } })),
    // Older engines know only one exporter, and read these fields.
    exporter: outputs[0]?.type ?? '',
    exporterAttributes: { ...outputs[0]?.attributes },
    cache: { imports: [...cacheFrom], exports: [...cacheTo] },
    entitlements: [...entitlements],
  }
}

/** Runs a build that others depend on. `use` gets the solve result, which the daemon holds until `use` resolves. */
export async function solveShared(
  engine: BuildKitClient,
  request: BuildRequest,
  progress: ProgressDisplay,
  use: (result: Result) => Promise<void>,
): Promise<Readonly<Record<string, string>>> {
  const answer = await withSession(engine, request, progress, async (ref, session) => {
    const metadata = { 'buildkit-controlapi-buildid': ref }
    const ended = engine.connection.ask(Control.Solve, { ref, session, ...exportOptions(request) }, never)
    ended.catch(() => {}) // the calls below report it
    const asked = {
      frontend: FRONTEND,
      frontendOptions: { ...request.attributes },
      frontendInputs: { ...request.inputs },
    }
    const { result } = await orAbort(engine, metadata, async () => {
      const solved = await engine.connection.ask(LLBBridge.Solve, asked, never, metadata)
      await use(solved.result!)
      return solved
    })
    await engine.connection.ask(LLBBridge.Return, { result }, never, metadata)
    return ended
  })
  return answer.exporterResponse
}

/** Has the daemon check and plan a build, and runs none of its steps. */
export async function planOnly(
  engine: BuildKitClient,
  request: BuildRequest,
  progress: ProgressDisplay,
): Promise<void> {
  await withSession(engine, request, progress, async (ref, session) => {
    const metadata = { 'buildkit-controlapi-buildid': ref }
    const asked = { frontend: FRONTEND, frontendOptions: { ...request.attributes } }
    const plan = async (): Promise<void> => {
      await orAbort(engine, metadata, () => engine.connection.ask(LLBBridge.Solve, asked, never, metadata))
      await engine.connection.ask(LLBBridge.Return, {}, never, metadata)
    }
    const ended = engine.connection.ask(Control.Solve, { ref, session, ...exportOptions(request) }, never)
    const planned = plan()
    // The first call fails at once if the build is refused. After a failed plan, it says only that the build was cancelled.
    await Promise.all([
      planned,
      ended.catch((error: ShoalError) => (error.kind === 'cancelled' ? planned : Promise.reject(error))),
    ])
  })
}

/** Sends a subrequest to the frontend, without building. */
export async function solveSubrequest(
  engine: BuildKitClient,
  request: BuildRequest,
  progress: ProgressDisplay,
  requestId: string,
): Promise<Readonly<Record<string, Uint8Array>>> {
  return withSession(engine, request, progress, async (ref, session) => {
    const metadata = { 'buildkit-controlapi-buildid': ref }
    const ended = engine.connection.ask(Control.Solve, { ref, session, entitlements: [...request.entitlements] }, never)
    ended.catch(() => {}) // the call below reports it
    const frontendOptions = {
      ...request.attributes,
      requestid: requestId,
      'frontend.caps': 'moby.buildkit.frontend.subrequests',
    }
    const { result } = await orAbort(engine, metadata, () =>
      engine.connection.ask(LLBBridge.Solve, { frontend: FRONTEND, frontendOptions }, never, metadata),
    )
    await engine.connection.ask(LLBBridge.Return, { result }, never, metadata)
    await ended
    return result?.metadata ?? {}
  })
}

/** Ends the build if `work` fails. The engine would otherwise wait for the client's result. */
async function orAbort<T>(
  engine: BuildKitClient,
  metadata: Readonly<Record<string, string>>,
  work: () => Promise<T>,
): Promise<T> {
  try {
    return await work()
  } catch (caught) {
    const error = RpcStatus.create({ code: 1, message: 'context canceled' })
    // `caught` is the cause to report, also if the connection is lost.
    await engine.connection.ask(LLBBridge.Return, { error }, never, metadata).catch(() => {})
    throw caught
  }
}

async function withSession<T>(
  engine: BuildKitClient,
  request: BuildRequest,
  progress: ProgressDisplay,
  run: (ref: string, session: string) => Promise<T>,
): Promise<T> {
  const session = await engine.serve(request.offered, request.sharedKey)
  const ref = randomUUID()
  const status = readStatus(engine, ref, progress)
  try {
    const result = await run(ref, session.id)
    await status.done
    progress.end()
    return result
  } catch (caught) {
    await status.drain()
    progress.end()
    throw toBuildError(caught, progress, engine)
  } finally {
    session.close()
  }
}

/** Shows a build's progress. `drain` resolves at the end of the stream, or cancels it when it is idle. */
function readStatus(
  engine: BuildKitClient,
  ref: string,
  progress: ProgressDisplay,
): { readonly done: Promise<void>; drain(): Promise<void> } {
  const cancel = new AbortController()
  let idle: NodeJS.Timeout | undefined
  const read = async (): Promise<void> => {
    const call = engine.connection.open(Control.Status, {}, cancel.signal)
    await call.send({ ref })
    call.end()
    for await (const parts of call) {
      for (const part of parts) progress.show(part)
      idle?.refresh()
    }
  }
  const done = read().catch(() => {}) // the build itself reports the reason
  return {
    done,
    async drain() {
      const timeout = new Promise((resolve) => {
        idle = setTimeout(resolve, STATUS_IDLE_MS)
      })
      await Promise.race([done, timeout])
      clearTimeout(idle)
      cancel.abort()
    },
  }
}

function toBuildError(caught: unknown, { steps }: ProgressDisplay, engine: BuildKitClient): Error {
  if (!(caught instanceof ShoalError)) return caught as Error
  if (caught.code === 'clientGone' && engine.hasSentGoaway)
    return new Exit(
      1,
      `${failedOutput(steps)}ERROR: failed to build: the daemon's response is not valid HTTP/2, or its error is above the limit of 64 KiB: docker buildx can show such errors`,
    )
  if (caught.code === 'clientGone')
    return new Exit(1, 'ERROR: failed to build: lost connection to the daemon: build again to resume')
  const details = (caught.fields.details ?? []) as readonly RpcDetail[]
  return new Exit(
    Number(caught.fields.exitCode ?? 1),
    `${failedOutput(steps)}${errorLines(details)}ERROR: failed to build: ${caught.message}`,
  )
}
