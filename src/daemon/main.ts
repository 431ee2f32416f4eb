import { existsSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { isatty } from 'node:tty'
import { fileURLToPath } from 'node:url'
import { CommanderError } from 'commander'
import { EXIT_SOFTWARE, keepProcessAlive, redactSecrets, runToEnd, ShoalError, systemClock } from '../common/index.js'
import { createLogger, type LogFormat, type Logger } from '../common/log.js'
import { logCheck, printCheck } from './check-host.js'
import { Daemon } from './daemon.js'
import { migrateDataRoot } from './data-root-format.js'
import { checkInstallation } from './installation.js'
import { acquireInstanceLocks } from './instance-lock.js'
import { type DaemonOptions, parseOptions } from './options.js'
import { repairDataRoot } from './repair/index.js'
import { isSystemdService, notifySystemd, withExtendedTimeout } from './sd-notify.js'
import { buildInfo } from './system-info.js'
import { tearDown } from './teardown.js'
import { limitV8Memory } from './v8-flags.js'

const top = join(dirname(fileURLToPath(import.meta.url)), '../../..')

async function main(): Promise<void> {
  const argv = process.argv.slice(2)
  const { version } = buildInfo(top)
  const { options, validateOnly, check, teardown, repair } = parseOptions(argv, version)
  if (validateOnly) {
    process.stderr.write('configuration OK\n')
    return
  }
  if (check) process.exit(await printCheck(options, top, check))
  if (process.getuid?.() !== 0)
    throw new ShoalError(
      'forbidden',
      'needRoot',
      'shoald must run as root: it creates namespaces, mounts and network interfaces',
    )
  limitV8Memory()
  // Some things that the daemon waits for while it starts and stops, such as the end of a shim's process, do not keep
  // Node.js running by themselves.
  keepProcessAlive()
  const logger = createLogger(options.logLevel, logFormat(options))
  for (const w of options.warnings) logger.warn(w)
  // Secrets are left out: options of log drivers may contain tokens.
  logger.debug('settings', { ...options, logOptions: Object.keys(options.logOptions) })
  // Set before anything starts: a signal that arrives while the daemon starts is handled once all parts can be stopped
  // in order.
  const stopRequested = stopSignal(logger)
  checkInstallation(top)
  if (repair && !existsSync(options.dataRoot))
    throw new ShoalError(
      'notFound',
      'noDataRoot',
      `there is no data root ${options.dataRoot} to repair: check --data-root`,
    )
  await acquireInstanceLocks(options)
  if (teardown) {
    await tearDown(options, logger)
    process.exit(0)
  }
  if (repair) {
    const print = (line: string): void => void process.stdout.write(`${line}\n`)
    const isRepaired = await repairDataRoot(options.dataRoot, { version, nowMs: systemClock.now(), logger, print })
    rmSync(options.pidfile, { force: true })
    await new Promise((flushed) => process.stdout.write('', flushed))
    process.exit(isRepaired ? 0 : 1)
  }
  await migrateDataRoot(options.dataRoot, version, logger)
  adjustOomScore(options.oomScoreAdjust, logger)
  // After a broken invariant or an unhandled rejection the state is unknown. The process ends, and its supervisor
  // starts a clean one.
  const fatal = (what: string) => (e: unknown) => {
    logger.error(what, { error: (e as Error)?.stack ?? String(e) })
    process.exit(EXIT_SOFTWARE)
  }
  process.on('uncaughtException', fatal('uncaught exception'))
  process.on('unhandledRejection', fatal('unhandled rejection'))
  process.on('SIGPIPE', () => {})

  const begun = performance.now()
  let daemon: Daemon | null = null
  // Installed before the start: SIGHUP's default action would terminate a daemon that is still starting.
  process.on('SIGHUP', () => {
    if (!daemon) return
    notifySystemd('RELOADING=1')
    try {
      daemon.reload(parseOptions(argv, version).options)
    } catch (caught) {
      logger.error('failed to reload configuration: keeping the current one', {
        error: `file configuration validation failed: ${ShoalError.from(caught).message}`,
      })
    }
    notifySystemd('READY=1')
  })
  notifySystemd('STATUS=Starting')
  daemon = await withExtendedTimeout(Daemon.start(options, top, logger))
  notifySystemd('READY=1\nSTATUS=Serving the Engine API')
  logger.info('Shoal is ready', { ms: Math.round(performance.now() - begun) })
  if (isSystemdService) void logCheck(options, top, logger)
  await stopRequested
  notifySystemd('STOPPING=1\nSTATUS=Stopping')
  try {
    await withExtendedTimeout(daemon.stop())
  } catch (e) {
    fatal('stopping failed')(e)
  }
  rmSync(options.pidfile, { force: true })
  process.exit(0)
}

/** A daemon inside a container may not be allowed to lower its score. It starts all the same, as dockerd does. */
function adjustOomScore(score: number, logger: Logger): void {
  if (score === 0) return
  try {
    writeFileSync('/proc/self/oom_score_adj', String(score))
  } catch (e) {
    logger.warn('oom-score-adjust is not permitted here', { score, error: (e as Error).message })
  }
}

/** After this many signals to stop, the daemon ends at once, as dockerd does. */
const FORCE_EXIT_SIGNALS = 3

/** Resolves at the first signal to stop. */
function stopSignal(logger: Logger): Promise<void> {
  let count = 0
  return new Promise((resolve) => {
    for (const [signal, number] of [
      ['SIGINT', 2],
      ['SIGTERM', 15],
    ] as const)
      process.on(signal, () => {
        if (++count === 1) {
          logger.info('stopping', { signal })
          resolve()
        } else if (count === FORCE_EXIT_SIGNALS) {
          logger.warn('forcing shutdown without cleanup', { signals: count })
          process.exit(128 + number)
        }
      })
  })
}

const logFormat = (o: DaemonOptions): LogFormat =>
  o.logFormat === 'text' && !o.rawLogs && isatty(2) ? 'colour' : o.logFormat

runToEnd('shoald', main).catch((e: unknown) => {
  if (e instanceof CommanderError) process.exit(e.exitCode)
  const error = ShoalError.from(e)
  process.stderr.write(`failed to ${process.argv.includes('--repair') ? 'repair' : 'start daemon'}: ${error.message}\n`)
  if (error.kind === 'internal' && error.cause instanceof Error)
    process.stderr.write(`${redactSecrets(error.cause.stack ?? '')}\n`)
  process.exit(1)
})
