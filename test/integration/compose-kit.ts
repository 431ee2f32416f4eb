// The commands of Compose, run in a folder against a host of a lab.
import { spawn } from 'node:child_process'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { SHOAL } from '../../src/lab/index.js'
import type { LabHost, Result } from './support.js'

export interface Running {
  readonly end: Promise<Result>
  /** What it has written to standard error. */
  said(): string
  kill(signal?: NodeJS.Signals): void
  /** Resolves when it has told this many lines of progress, or has ended. */
  told(lines: number): Promise<void>
}

/** A folder with Compose files, and the commands that read them. */
export class ComposeFolder {
  readonly path = mkdtempSync(join(tmpdir(), 'shoal-compose-'))

  constructor(
    readonly host: LabHost,
    readonly env: Readonly<Record<string, string>> = {},
  ) {}

  write(name: string, text: string): void {
    writeFileSync(join(this.path, name), text)
  }

  start(...args: string[]): Running {
    return this.startWith(SHOAL, args)
  }

  startWith(command: string, args: readonly string[]): Running {
    const p = spawn(command, args, {
      cwd: this.path,
      env: {
        ...process.env,
        SHOAL_HOST: '',
        DOCKER_HOST: `unix://${this.host.socket}`,
        ...this.env,
      },
      stdio: ['ignore', 'pipe', 'pipe'],
      timeout: 120_000,
    })
    let [stdout, stderr] = ['', '']
    const waiting = new Set<() => void>()
    const changed = (): void => {
      for (const check of waiting) check()
    }
    p.stdout.on('data', (b) => {
      stdout += b
    })
    p.stderr.on('data', (b) => {
      stderr += b
      changed()
    })
    let hasEnded = false
    const end = new Promise<Result>((resolve) =>
      p.on('close', (code) => {
        hasEnded = true
        changed()
        resolve({ status: code ?? 128, stdout, stderr })
      }),
    )
    const told = (lines: number): Promise<void> =>
      new Promise((resolve) => {
        const check = (): void => {
          if (!hasEnded && stderr.split('\n').length <= lines) return
          waiting.delete(check)
          resolve()
        }
        waiting.add(check)
        check()
      })
    return { end, told, said: () => stderr, kill: (signal = 'SIGINT') => void p.kill(signal) }
  }

  /** Standard output, trimmed; throws with the command's own words when it fails. */
  async shoal(...args: string[]): Promise<string> {
    const r = await this.start(...args).end
    if (r.status !== 0) throw new Error(`shoal ${args.join(' ')}: ${r.status}: ${r.stderr || r.stdout}`)
    return r.stdout.trim()
  }

  remove(): void {
    rmSync(this.path, { recursive: true, force: true })
  }
}
