import { ContainerWatcher } from '../../compose/executor/container-watcher.js'
import { isStopped, type Row, type RunTable, serviceOf } from '../../compose/executor/run-table.js'
import { LABEL } from '../../compose/index.js'
import { ContainerOutput, lostConnection } from './container-output.js'
import type { Context } from './context.js'
import type { LogPrinter } from './log-lines.js'
import type { LogQuery } from './log-stream.js'

/** Carries out `logs --follow`. Containers that start later are shown too. It ends when no container runs any more. */
export async function followLogs(
  context: Context,
  { services, index }: { readonly services: readonly string[]; readonly index: number | undefined },
  printer: LogPrinter,
  query: LogQuery,
): Promise<void> {
  const api = await context.api()
  const { name, project } = context.projectOrName()
  using states = new ContainerWatcher(api, name)
  const isWanted = (row: Row): boolean => {
    const service = serviceOf(row)
    if (index && Number(row.labels[LABEL.number]) !== index) return false
    if (services.length > 0) return services.includes(service)
    return !project || service in project.services || service in project.disabled
  }
  const rows = (): Row[] => [...states.table.rows.values()].filter(isWanted)
  await states.open()
  await new Promise<void>((resolve, reject) => {
    const output = new ContainerOutput(api, states, printer, query, (error) => (error ? reject(error) : step()))
    const step = (before?: RunTable): void => {
      for (const row of rows()) output.update(row, before?.rows.get(row.id))
      if (states.table.coverage === 'lost') reject(lostConnection(api))
      else if (rows().every((row) => isStopped(row) && !output.reading(row.id))) resolve()
    }
    for (const row of rows().sort((a, b) => (a.name < b.name ? -1 : 1))) if (row.run !== 'removed') output.follow(row)
    states.listen(step)
    step()
  })
}
