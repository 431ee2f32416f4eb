import type { RunJson, ServiceJson } from '../../common/api/service.js'
import { type Cli, type Command, Exit, type ListFlags, listFlags, printList } from '../command.js'

const COLUMNS = { Due: 'DUE', StartedAt: 'STARTED', EndedAt: 'ENDED', Result: 'RESULT' }

/** A time in the schedule's own zone, without fractions of a second. */
export function localTime(iso: string | undefined, timeZone: string): string {
  if (!iso) return ''
  const parts = new Intl.DateTimeFormat('en-CA', {
    ...{ timeZone, hourCycle: 'h23', year: 'numeric', month: '2-digit', day: '2-digit' },
    ...{ hour: '2-digit', minute: '2-digit', second: '2-digit' },
  }).formatToParts(new Date(iso))
  const at = (type: string): string => parts.find((p) => p.type === type)?.value ?? ''
  return `${at('year')}-${at('month')}-${at('day')} ${at('hour')}:${at('minute')}:${at('second')}`
}

export function registerRuns(parent: Command, cli: Cli): void {
  listFlags(parent.command('runs').description('List the recent runs and the next run of a scheduled job'))
    .argument('<service>')
    .action(async (name: string, f: ListFlags) => {
      const s = await (await cli.api()).get<ServiceJson>(`/services/${encodeURIComponent(name)}`)
      const schedule = s.Spec.Schedule
      if (!schedule?.Cron) throw new Exit(1, `service ${name} has no schedule: set one with --schedule "0 3 * * *"`)
      const zone = schedule.TimeZone || 'UTC'
      const next = s.JobStatus?.NextExecution
      const runs = [
        ...(s.JobStatus?.Runs ?? []),
        ...(next ? [{ Due: next, Result: 'next' }] : []),
      ] as readonly RunJson[]
      const rows = runs.map((r) => ({
        Due: r.Due ? localTime(r.Due, zone) : 'manual',
        StartedAt: localTime(r.StartedAt, zone),
        EndedAt: localTime(r.EndedAt, zone),
        Result: r.TimedOut ? 'timed out' : r.Result,
      }))
      printList(cli, rows, { columns: COLUMNS, shown: ['Due', 'StartedAt', 'EndedAt', 'Result'], id: 'Due' }, f)
    })
}
