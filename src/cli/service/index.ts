import type { ServiceJson } from '../../common/api/service.js'
import { type PlacedSpec, servicePlatforms } from '../../common/api/service-platforms.js'
import { type PlatformJson, pinImage, scaleSpec, tagged } from '../../common/api/service-updates.js'
import type { TaskJson } from '../../common/api/task.js'
import { isEquivalent } from '../../common/rules/spec-normal-form.js'
import type { Api } from '../api.js'
import { registerServiceStats } from '../cluster-stats.js'
import {
  type Cli,
  type Command,
  Exit,
  filters,
  forEach,
  inspectAll,
  type ListFlags,
  listFlags,
  printList,
} from '../command.js'
import { pollerFor } from '../polling.js'
import { registryAuthHeader } from '../registry-auth.js'
import { printTasks, shortImage } from '../task-rows.js'
import { needsShoal } from '../versioned-options.js'
import { checkAutoscaleSupport } from './autoscale-flag.js'
import { waitForAll, waitForConvergence } from './converge.js'
import { registerExplain } from './explain.js'
import { createFlags, createSpec, unmatchedPorts, updateFlags, updateSpec } from './flags.js'
import { registerForward } from './forward.js'
import { checkLabelSupport } from './label-support.js'
import { registerServiceLifecycle } from './lifecycle.js'
import { registerServiceLogs } from './logs.js'
import { newerImageWarning } from './newer-image.js'
import { prettyService } from './pretty.js'
import { registerPurgeLogs } from './purge-logs.js'
import { resolveReferences, resolveRemoved } from './references.js'
import { registerRun } from './run.js'
import { registerRuns } from './runs.js'
import { registerTrace } from './trace.js'

const COLUMNS = { ID: 'ID', Name: 'NAME', Mode: 'MODE', Replicas: 'REPLICAS', Image: 'IMAGE', Ports: 'PORTS' }

/** Brings back the specification before the last update, or the last stable one. */
async function rollBack(api: Api, cli: Cli, s: ServiceJson, to: 'previous' | 'stable' = 'previous'): Promise<void> {
  const done = await api.post<{ Warnings: string[] | null }>(`/services/${s.ID}/update`, {
    query: { version: s.Version.Index, rollback: to },
    body: s.Spec,
  })
  for (const w of done.Warnings ?? []) cli.err(`${w}\n`)
}

/** Gets a service by its name or id. */
export const getService = (api: Api, name: string): Promise<ServiceJson> =>
  api.get<ServiceJson>(`/services/${encodeURIComponent(name)}`)

const modeOf = (s: ServiceJson): string =>
  s.Spec.Mode.Global
    ? 'global'
    : s.Spec.Mode.GlobalJob
      ? 'global job'
      : s.Spec.Mode.ReplicatedJob
        ? 'replicated job'
        : 'replicated'

function replicasOf(s: ServiceJson): string {
  const st = s.ServiceStatus ?? { RunningTasks: 0, DesiredTasks: 0, CompletedTasks: 0 }
  const job = s.Spec.Mode.ReplicatedJob
  return `${st.RunningTasks}/${st.DesiredTasks}${job ? ` (${st.CompletedTasks}/${job.TotalCompletions} completed)` : ''}`
}

/** Pins the image to its digest, and prints the warning if that fails. */
async function pinned(
  api: Api,
  cli: Cli,
  image: string,
  auth: Record<string, string>,
): Promise<{ image: string; platforms: PlatformJson[] }> {
  const { warning, ...resolved } = await pinImage(api, image, auth)
  if (warning) cli.err(`${warning}\n\n`)
  return resolved
}

/** Writes the platforms of a pinned image into the specification. */
async function setPlatforms(api: Api, spec: object, image: Parameters<typeof servicePlatforms>[2]): Promise<void> {
  const Platforms = await servicePlatforms(api, spec as PlacedSpec, image)
  const { TaskTemplate } = spec as { TaskTemplate: { Placement?: object } }
  if (Platforms) TaskTemplate.Placement = { ...TaskTemplate.Placement, Platforms }
}

export function registerService(parent: Command, cli: Cli): void {
  listFlags(parent.command('ls').alias('list').description('List services')).action(async (f: ListFlags) => {
    const found = await (await cli.api()).get<ServiceJson[]>('/services', { status: true, filters: filters(f.filter) })
    const rows = found
      .sort((a, b) => (a.Spec.Name < b.Spec.Name ? -1 : 1))
      .map((s) => ({
        ID: s.ID.slice(0, 12),
        Name: s.Spec.Name,
        Mode: modeOf(s),
        Replicas: replicasOf(s),
        Image: shortImage(s.Spec.TaskTemplate.ContainerSpec?.Image ?? ''),
        Ports: (s.Endpoint?.Ports ?? [])
          .filter((p) => p.PublishMode === 'ingress')
          .map((p) => `*:${p.PublishedPort}->${p.TargetPort}/${p.Protocol}`)
          .join(', '),
      }))
    const narrowing = { optional: ['ID', 'Mode', 'Image'], shortenable: ['Image', 'Ports'] }
    printList(cli, rows, { columns: COLUMNS, shown: Object.keys(COLUMNS), id: 'ID', narrowing }, f)
  })

  createFlags(parent.command('create').description('Create a new service'))
    .argument('<image>')
    .argument('[args...]')
    .stopAtFirstArgument('IMAGE [COMMAND] [ARG...]')
    .action(async (image: string, args: string[], f: Record<string, unknown>) => {
      const api = await cli.api()
      const auth = f.withRegistryAuth ? registryAuthHeader(image) : {}
      const spec = createSpec(tagged(image), args, f)
      warnOfConcurrency(cli, spec, f)
      await checkAutoscaleSupport(api, f)
      await resolveReferences(api, spec, f)
      await checkLabelSupport(api, [{ spec }])
      const resolved =
        f.resolveImage === false ? { image: tagged(image), platforms: [] } : await pinned(api, cli, image, auth)
      ;(spec.TaskTemplate as { ContainerSpec: { Image: string } }).ContainerSpec.Image = resolved.image
      if (f.resolveImage !== false) await setPlatforms(api, spec, { ...resolved, headers: auth })
      await checkDomains(api, f)
      const created = await api.post<{ ID: string; Warnings: string[] | null }>('/services/create', {
        body: spec,
        headers: auth,
      })
      for (const w of created.Warnings ?? []) cli.err(`${w}\n`)
      cli.out(`${created.ID}\n`)
      if (!detached(f)) await waitForConvergence(pollerFor(api, cli), cli, created.ID, { quiet: f.quiet === true })
    })

  updateFlags(parent.command('update').description('Update a service'))
    .argument('<service>')
    .action(async (name: string, f: Record<string, unknown>) => {
      const api = await cli.api()
      await checkAutoscaleSupport(api, f)
      const s = await getService(api, name)
      await checkDomains(api, f)
      let acceptsRollback = f.rollback === true
      if (f.rollback) await rollBack(api, cli, s)
      else {
        const wanted = (f.image as string | undefined) ?? s.Spec.TaskTemplate.ContainerSpec?.Image ?? ''
        const auth = f.withRegistryAuth ? registryAuthHeader(wanted) : {}
        const resolved =
          typeof f.image === 'string' && f.resolveImage !== false ? await pinned(api, cli, f.image, auth) : null
        const image = resolved?.image ?? f.image
        if (f.force && !f.image) cli.err(await newerImageWarning(api, { image: wanted, updatedAt: s.UpdatedAt }))
        const body = updateSpec(s.Spec, { ...(await resolveRemoved(api, f)), image })
        const oldImage = s.Spec.TaskTemplate.ContainerSpec?.Image
        if (resolved) await setPlatforms(api, body, { ...resolved, oldImage, headers: auth })
        warnOfConcurrency(cli, body, f)
        for (const text of unmatchedPorts(s.Spec, f))
          cli.err(`WARNING: --publish-rm ${text} matches no port: give the container's port, or published=PORT\n`)
        await resolveReferences(api, body, f)
        await checkLabelSupport(api, [{ spec: body, stored: s.Spec }])
        // A rollback goes on if the update only scales.
        acceptsRollback =
          s.UpdateStatus?.State === 'rollback_started' && isEquivalent({ ...body, Mode: s.Spec.Mode }, s.Spec)
        const done = await api.post<{ Warnings: string[] | null }>(`/services/${s.ID}/update`, {
          query: { version: s.Version.Index, registryAuthFrom: 'spec' },
          body,
          headers: auth,
        })
        for (const w of done.Warnings ?? []) cli.err(`${w}\n`)
      }
      cli.out(`${name}\n`)
      const options = { reference: name, quiet: f.quiet === true, acceptsRollback, startsRun: f.force === true }
      if (!detached(f)) await waitForConvergence(pollerFor(api, cli), cli, s.ID, options)
    })

  parent
    .command('rollback')
    .description("Revert changes to a service's configuration")
    .argument('<service>')
    .option('-d, --detach', 'exit immediately instead of waiting for the service to converge')
    .option('-q, --quiet', 'suppress progress output')
    .option('--stable', 'revert to the last configuration whose tasks were stable, not to the previous one')
    .action(async (name: string, f: Record<string, unknown>) => {
      const api = await cli.api()
      const s = await getService(api, name)
      await rollBack(api, cli, s, f.stable ? 'stable' : 'previous')
      cli.out(`${name}\n`)
      const options = { reference: name, quiet: f.quiet === true, acceptsRollback: true }
      if (!detached(f)) await waitForConvergence(pollerFor(api, cli), cli, s.ID, options)
    })

  parent
    .command('scale')
    .description('Scale replicated services')
    .argument('<service=replicas...>')
    .option('-d, --detach', 'exit immediately instead of waiting for the services to converge')
    .action(async (wanted: string[], f: Record<string, unknown>) => {
      const api = await cli.api()
      const failures: string[] = []
      const waits: (() => Promise<void>)[] = []
      for (const w of wanted) {
        const i = w.lastIndexOf('=')
        if (i <= 0 || !/^\d+$/.test(w.slice(i + 1)))
          throw new Exit(
            1,
            `invalid scale specifier '${w}'.\nSee 'shoal service scale --help'.\n\nUsage:  shoal service scale SERVICE=REPLICAS [SERVICE=REPLICAS...]\n\nScale one or multiple replicated services`,
          )
        try {
          const s = await getService(api, w.slice(0, i))
          const spec = structuredClone(s.Spec) as Record<string, unknown>
          scaleSpec(spec, Number(w.slice(i + 1)))
          const done = await api.post<{ Warnings: string[] | null }>(`/services/${s.ID}/update`, {
            query: { version: s.Version.Index },
            body: spec,
          })
          for (const warning of done.Warnings ?? []) cli.err(`${warning}\n`)
          cli.out(`${w.slice(0, i)} scaled to ${w.slice(i + 1)}\n`)
          const acceptsRollback = s.UpdateStatus?.State === 'rollback_started'
          waits.push(() =>
            waitForConvergence(pollerFor(api, cli), cli, s.ID, { reference: w.slice(0, i), acceptsRollback }),
          )
        } catch (e) {
          failures.push(`${w.slice(0, i)}: ${(e as Error).message}`)
        }
      }
      await waitForAll(detached(f) ? [] : waits, failures)
    })

  listFlags(parent.command('ps').description('List the tasks of services'))
    .argument('<service...>')
    .option('--no-resolve', 'do not map IDs to names')
    .option('--no-trunc', "don't truncate output")
    .action(async (names: string[], f: ListFlags & { resolve: boolean; trunc: boolean }) => {
      const api = await cli.api()
      const ids: string[] = []
      const missing: string[] = []
      for (const n of names) {
        try {
          ids.push((await getService(api, n)).ID)
        } catch (e) {
          if ((e as { status?: number }).status !== 404) throw e
          missing.push(`no such service: ${n}`)
        }
      }
      if (ids.length > 0) {
        const tasks = await api.get<TaskJson[]>('/tasks', { filters: { ...filters(f.filter), service: ids } })
        await printTasks(cli, tasks, f)
      }
      if (missing.length > 0) throw new Exit(1, missing.join('\n'))
    })

  parent
    .command('inspect')
    .description('Display detailed information on services')
    .argument('<service...>')
    .option('-f, --format <format>', 'format output using a custom template')
    .option('--pretty', 'print the information in a human friendly format')
    .action(async (names: string[], f: { format?: string; pretty?: boolean }) => {
      const api = await cli.api()
      // The plain output stays as docker's.
      const condition = f.pretty || /\.(Condition|StableSpec)\b/.test(f.format ?? '') || undefined
      await inspectAll(
        cli,
        names,
        async (n) => {
          try {
            return await api.get(`/services/${encodeURIComponent(n)}`, { insertDefaults: true, condition })
          } catch (e) {
            if ((e as { status?: number }).status === 404) throw new Exit(1, `Error: no such service: ${n}`)
            throw e
          }
        },
        f.pretty ? prettyService : f.format,
      )
    })

  parent
    .command('rm')
    .alias('remove')
    .description('Remove services')
    .argument('<service...>')
    .action(async (names: string[]) => {
      const api = await cli.api()
      await forEach(cli, names, (n) => api.delete(`/services/${encodeURIComponent(n)}`))
    })
  registerServiceLogs(parent, cli)
  registerPurgeLogs(parent, cli)
  registerExplain(parent, cli)
  registerTrace(parent, cli)
  registerServiceLifecycle(parent, cli)
  registerForward(parent, cli)
  registerRun(parent, cli)
  registerRuns(parent, cli)
  registerServiceStats(parent, cli)
}

const detached = (f: Record<string, unknown>): boolean => f.detach === true

function warnOfConcurrency(cli: Cli, spec: Record<string, unknown>, f: Record<string, unknown>): void {
  if (f.maxConcurrent !== undefined && !(spec as ServiceJson['Spec']).Mode.ReplicatedJob)
    cli.err('WARNING: --max-concurrent has no effect without --mode replicated-job\n')
}

/** dockerd would store the label, but has no gateway. */
async function checkDomains(api: Api, { domain, domainAdd }: Record<string, unknown>): Promise<void> {
  if ((domain || domainAdd) && (await api.isDockerd())) throw new Exit(1, needsShoal('--domain', api.host))
}
