import { goDuration, newHexId, type Timer } from '../../common/index.js'
import { type NamedValue, redactOutput } from '../../common/redact-output.js'
import type { LiveContainer } from '../../runtime/index.js'
import type { ContainerState } from '../api-types.js'
import type { Container } from '../container/container.js'
import { containerEvent } from '../container/container-events.js'
import type { ContainerTimers } from '../container/container-timers.js'
import { readSecretValues } from '../container/secret-env.js'
import type { EngineContext } from '../context.js'
import { execError } from '../process/start-error.js'
import { execProcess } from './exec-process.js'
import {
  afterProbe,
  type HealthPlan,
  type HealthState,
  healthPlan,
  INITIAL_HEALTH,
  nextProbeMs,
  type ProbeResult,
} from './health-state.js'
import { killProcessTree } from './kill-process-tree.js'

/** How much of a check's output is kept, in bytes. */
const MAX_OUTPUT_BYTES = 4096
/** A freeze of this length can make a check exceed a timeout of its own, such as that of `curl --max-time`. */
const LONG_FREEZE_MS = 500

/** Null if the container has no health check. */
export function startHealth(ctx: EngineContext, container: Container, live: LiveContainer): HealthMonitor | null {
  const { config } = container.record
  const plan = healthPlan(config.Healthcheck, config.Shell ?? null)
  return plan && new HealthMonitor(ctx, container, live, plan)
}

/** Runs a container's checks one after another, each as an exec, until it is stopped. */
export class HealthMonitor {
  #state: HealthState = INITIAL_HEALTH
  #timer: Timer | null = null
  #isStopped = false
  #isPaused = false
  #pauses = 0
  #runningProbes = 0
  #hasIgnoredLastProbe = false
  readonly #timers: ContainerTimers
  /** The time for which earlier runs of the container were frozen. */
  readonly #frozenBeforeMs: number

  constructor(
    private readonly ctx: EngineContext,
    private readonly container: Container,
    private readonly live: LiveContainer,
    private readonly plan: HealthPlan,
  ) {
    this.#timers = container.lifecycle.timers
    this.#frozenBeforeMs = this.#timers.suspendedMs
    this.#schedule()
  }

  view(): ContainerState['health'] {
    return this.#state
  }

  stop(): void {
    this.#isStopped = true
    this.#timer?.cancel()
  }

  markUnhealthy(): void {
    if (this.#state.status === 'starting' || this.#state.status === 'healthy')
      this.#state = { ...this.#state, status: 'unhealthy' }
  }

  /** A paused container cannot answer, so its checks wait. */
  setPaused(paused: boolean): void {
    this.#isPaused = paused
    if (paused) this.#pauses++
  }

  /** Runs an additional check, unless one is running or has passed. Its failure does not count. */
  async probeEarly(): Promise<void> {
    if (this.#state.status !== 'healthy' && !this.#isStopped && !this.#isPaused && this.#runningProbes === 0)
      await this.#probe({ isEarly: true })
  }

  #sinceStartMs(): number {
    return this.ctx.clock.now() - this.live.startedAtMs - (this.#timers.suspendedMs - this.#frozenBeforeMs)
  }

  #schedule(): void {
    if (this.#isStopped) return
    this.#timer = this.#timers.after(nextProbeMs(this.#state, this.plan, this.#sinceStartMs()), () => {
      if (this.#isPaused) this.#schedule()
      else void this.#probe().finally(() => this.#schedule())
    })
  }

  async #probe({ isEarly = false } = {}): Promise<void> {
    const startMs = this.ctx.clock.now()
    const pauses = this.#pauses
    const frozenMs = this.#timers.suspendedMs
    let outcome: { readonly exitCode: number; readonly output: string }
    let secrets: NamedValue[] = []
    this.#runningProbes++
    try {
      outcome = await this.#run()
      if (outcome.exitCode > 0) secrets = await readSecretValues(this.container.record)
    } catch (caught) {
      outcome = { exitCode: -1, output: execError(caught, this.plan.command[0] ?? '').message }
    }
    this.#runningProbes--
    // A check that was paused with its container fails by its timeout, which says nothing about the container.
    if (this.#isStopped || ((isEarly || this.#pauses !== pauses) && outcome.exitCode !== 0)) return
    // A failure after a long freeze is ignored, but not twice in a row: frequent snapshots must not hide a real one.
    const wasFrozen = this.#timers.suspendedMs - frozenMs >= LONG_FREEZE_MS
    this.#hasIgnoredLastProbe = wasFrozen && outcome.exitCode > 0 && !this.#hasIgnoredLastProbe
    if (this.#hasIgnoredLastProbe) return
    const input = { env: this.container.record.config.Env ?? [], secrets, commands: [this.plan.command] }
    const redacted = outcome.exitCode > 0 && { redactedOutput: redactOutput(outcome.output, input) }
    const result: ProbeResult = { startMs, endMs: this.ctx.clock.now(), ...outcome, ...redacted }
    const before = this.#state.status
    this.#state = afterProbe(this.#state, result, this.plan, this.#sinceStartMs())
    if (this.#state.status !== before) containerEvent(this.ctx, this.container, `health_status: ${this.#state.status}`)
  }

  async #run(): Promise<{ readonly exitCode: number; readonly output: string }> {
    const { ctx, container, live, plan } = this
    const execId = newHexId()
    const command = plan.command.join(' ')
    containerEvent(ctx, container, `exec_create: ${command}`, { execID: execId }, { isHealthCheck: true })
    const handle = await live.exec({
      id: execId,
      tty: false,
      stdin: false,
      process: await execProcess(ctx, container, {
        cmd: plan.command,
        env: [],
        user: '',
        workingDir: '',
        tty: false,
        privileged: false,
      }),
    })
    const streams = await handle.attach({ stdin: false, stdout: true, stderr: true })
    await handle.start()
    containerEvent(ctx, container, `exec_start: ${command}`, { execID: execId }, { isHealthCheck: true })
    const chunks: Uint8Array[] = []
    let bytes = 0
    const reading = (async () => {
      for await (const { data } of streams.output) {
        if (bytes < MAX_OUTPUT_BYTES) chunks.push(data)
        bytes += data.length
      }
    })()
    let timedOut = false
    const timer = this.#timers.after(plan.timeoutMs, () => {
      timedOut = true
      void killProcessTree(handle, ctx.clock)
    })
    const exitCode = await handle.exited
    timer.cancel()
    await reading
    containerEvent(ctx, container, 'exec_die', { execID: execId, exitCode: String(exitCode) }, { isHealthCheck: true })
    if (timedOut) return { exitCode: -1, output: `Health check exceeded timeout (${goDuration(plan.timeoutMs * 1e6)})` }
    const output = Buffer.concat(chunks).subarray(0, MAX_OUTPUT_BYTES).toString('utf8')
    return { exitCode, output: bytes > MAX_OUTPUT_BYTES ? `${output}...` : output }
  }
}
