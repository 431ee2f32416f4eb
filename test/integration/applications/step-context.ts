import { clock, type Lab } from '../support.js'
import type { Application } from './application.js'
import type { Checkout } from './checkout.js'
import type { Period } from './measurements.js'
import type { Releases } from './releases.js'
import type { Workload } from './workload.js'

/** One installation of an application, which lasts from step to step. */
export interface Installation {
  readonly application: Application
  readonly lab: Lab
  readonly checkout: Checkout
  readonly releases: Releases
  readonly workload: Workload
  readonly webhookUrl: string
  /** The release that has to run at the end of a step. */
  release: 'old' | 'new'
  /** When the step `update` began. */
  updateStartMs: number
}

/** What a step has found so far, and the commands that add to it. */
export class StepContext {
  readonly failures: string[] = []
  readonly notes: string[] = []
  /** How long the tested commands have taken. */
  durationMs = 0
  /** The period whose records the step may lose. */
  allowedLoss: Period | undefined

  constructor(private readonly checkout: Checkout) {}

  /** Runs a command that the step tests. Returns whether it had the expected exit status; otherwise the step fails. */
  async test(args: readonly string[], expectedStatus = 0): Promise<boolean> {
    const startMs = clock.monotonic()
    const { status } = await this.checkout.run(args)
    this.durationMs += clock.monotonic() - startMs
    if (status !== expectedStatus) this.failures.push(`shoal ${args.join(' ')} exits with ${status}`)
    return status === expectedStatus
  }

  /** Tests a deploy. If it fails, it is repeated so that the later steps can run. */
  async deploy(): Promise<void> {
    if (!(await this.test(['deploy']))) await this.recover()
  }

  /** Deploys the checkout after a failure, with ever fewer safeguards. */
  async recover(): Promise<void> {
    for (const args of [['deploy'], ['deploy', '--no-rollback', '--no-rehearse'], ['deploy']]) {
      const { status } = await this.checkout.run(args)
      this.notes.push(`then shoal ${args.join(' ')} exits with ${status}`)
      if (status === 0) return
    }
  }
}
