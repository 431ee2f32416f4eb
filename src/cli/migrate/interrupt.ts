import type { Cli } from '../command.js'

const SIGNALS = ['SIGINT', 'SIGTERM'] as const

/** Prints `message` if a signal ends the process during `work`. The exit status stays that of the signal. */
export async function withInterruptMessage(
  cli: Pick<Cli, 'err'>,
  message: string,
  work: () => Promise<void>,
): Promise<void> {
  const interrupt = (signal: NodeJS.Signals): void => {
    cli.err(`\n${message}\n`)
    process.kill(process.pid, signal)
  }
  for (const signal of SIGNALS) process.once(signal, interrupt)
  try {
    await work()
  } finally {
    for (const signal of SIGNALS) process.off(signal, interrupt)
  }
}
