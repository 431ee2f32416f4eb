import type { DriverJson } from '../../common/api/object.js'
import type { ServiceJson } from '../../common/api/service.js'
import type { ContainerSpecJson, ResourcesJson, UpdateConfigJson } from '../../common/api/service-spec.js'
import { goDuration } from '../../common/duration.js'
import { printable } from '../../common/printable.js'
import { ago, binarySize } from '../format/units.js'

const since = (time: string): string => ago(Date.now() - Date.parse(time)).toLowerCase()

/** The output of `service inspect --pretty`, in docker's format. */
export function prettyService(service: object): string {
  const s = service as ServiceJson
  const task = s.Spec.TaskTemplate
  const out: string[] = ['', `ID:\t\t${s.ID}`, `Name:\t\t${s.Spec.Name}`]
  const labels = Object.entries(s.Spec.Labels ?? {}).sort()
  if (labels.length > 0) out.push('Labels:', ...labels.map(([k, v]) => ` ${k}=${v}`))
  const mode = s.Spec.Mode
  if (mode.Global) out.push('Service Mode:\tGlobal')
  else if (mode.Replicated) out.push('Service Mode:\tReplicated', ` Replicas:\t${mode.Replicated.Replicas}`)
  else if (mode.ReplicatedJob)
    out.push(
      'Service Mode:\tReplicatedJob',
      ` Max Concurrent:\t${mode.ReplicatedJob.MaxConcurrent}`,
      ` Total Completions:\t${mode.ReplicatedJob.TotalCompletions}`,
    )
  else out.push('Service Mode:\tGlobalJob')
  if (s.Condition) {
    const { State, Reason, Message } = s.Condition
    out.push(`Condition:\t${State} (${Reason})${Message && `: ${printable(Message)}`}`)
  }
  if (s.UpdateStatus?.State)
    out.push(
      'UpdateStatus:',
      ` State:\t\t${s.UpdateStatus.State}`,
      ...(s.UpdateStatus.StartedAt ? [` Started:\t${since(s.UpdateStatus.StartedAt)}`] : []),
      ...(s.UpdateStatus.CompletedAt ? [` Completed:\t${since(s.UpdateStatus.CompletedAt)}`] : []),
      ` Message:\t${s.UpdateStatus.Message}`,
    )
  out.push('Placement:')
  if (task.Placement?.Constraints?.length) out.push(` Constraints:\t[${task.Placement.Constraints.join(' ')}]`)
  if (task.Placement?.Preferences?.length)
    out.push(` Preferences:\t[${task.Placement.Preferences.map((p) => p.Spread?.SpreadDescriptor ?? '').join(' ')}]`)
  if (task.Placement?.MaxReplicas) out.push(` Max Replicas Per Node:\t${task.Placement.MaxReplicas}`)
  out.push(
    ...update('UpdateConfig:', 'Update', s.Spec.UpdateConfig),
    ...update('RollbackConfig:', 'Rollback', s.Spec.RollbackConfig),
  )
  const c = task.ContainerSpec
  if (c) out.push(...container(c))
  if (task.LogDriver) out.push(...logDriver(task.LogDriver))
  if (task.Resources) {
    out.push(
      'Resources:',
      ...resources('Reservations', task.Resources.Reservations),
      ...resources('Limits', task.Resources.Limits),
    )
  }
  if (s.Endpoint?.Spec?.Mode) out.push(`Endpoint Mode:\t${s.Endpoint.Spec.Mode}`)
  if (s.Endpoint?.Ports?.length) {
    out.push('Ports:')
    for (const p of s.Endpoint.Ports)
      out.push(
        ` PublishedPort = ${p.PublishedPort ?? 0}`,
        `  Protocol = ${p.Protocol}`,
        `  TargetPort = ${p.TargetPort}`,
        `  PublishMode = ${p.PublishMode} `,
      )
  }
  const h = c?.Healthcheck
  if (h)
    out.push(
      ' Healthcheck:',
      `  Interval = ${goDuration(h.Interval ?? 0)}`,
      `  Retries = ${h.Retries ?? 0}`,
      `  StartPeriod =\t${goDuration(h.StartPeriod ?? 0)}`,
      `  Timeout =\t${goDuration(h.Timeout ?? 0)}`,
      ...(h.Test?.length ? ['  Tests:', `${h.Test.map((t) => `\t Test = ${t}`).join('\n')} `] : []),
    )
  return `${out.join('\n')}\n\n`
}

function update(title: string, order: string, u: UpdateConfigJson | undefined): string[] {
  if (!u) return []
  return [
    title,
    ` Parallelism:\t${u.Parallelism}`,
    ...(u.Delay ? [` Delay:\t\t${goDuration(u.Delay)}`] : []),
    ` On failure:\t${u.FailureAction ?? 'pause'}`,
    ...(u.Monitor ? [` Monitoring Period: ${goDuration(u.Monitor)}`] : []),
    ` Max failure ratio: ${u.MaxFailureRatio ?? 0}`,
    ` ${`${order} order:`.padEnd(18)} ${u.Order ?? 'stop-first'}`,
  ]
}

function logDriver({ Name, Options }: DriverJson): string[] {
  const options = Object.entries(Options ?? {}).sort()
  return [
    'Log Driver:',
    ...(Name ? [` Name:\t\t${Name}`] : []),
    ...(options.length > 0 ? [' LogOpts:', ...options.map(([k, v]) => `  ${k}:       ${v}`)] : []),
    '',
  ]
}

function container(c: ContainerSpecJson): string[] {
  const list = (v: readonly string[]): string => v.map((x) => `${x} `).join('')
  return [
    'ContainerSpec:',
    ` Image:\t\t${c.Image}`,
    ...(c.Command?.length ? [` Command:\t${list(c.Command)}`] : []),
    ...(c.Args?.length ? [` Args:\t\t${list(c.Args)}`] : []),
    ...(c.Env?.length ? [` Env:\t\t${list(c.Env)}`] : []),
    ...(c.Dir ? [` Dir:\t\t${c.Dir}`] : []),
    ...(c.Init === undefined || c.Init === null ? [] : [` Init:\t\t${c.Init}`]),
    ...(c.User ? [` User: ${c.User}`] : []),
    ...(c.Mounts?.length
      ? [
          'Mounts:',
          ...c.Mounts.flatMap((m) => [
            ` Target:\t${m.Target}`,
            `  Source:\t${m.Source ?? ''}`,
            `  ReadOnly:\t${m.ReadOnly ?? false}`,
            `  Type:\t\t${m.Type}`,
          ]),
        ]
      : []),
    ...(c.Configs?.length
      ? ['Configs:', ...c.Configs.flatMap((f) => [` Target:\t${f.File?.Name ?? ''}`, `  Source:\t${f.ConfigName}`])]
      : []),
    ...(c.Secrets?.length
      ? ['Secrets:', ...c.Secrets.flatMap((f) => [` Target:\t${f.File?.Name ?? ''}`, `  Source:\t${f.SecretName}`])]
      : []),
  ]
}

function resources(title: string, r: ResourcesJson | undefined): string[] {
  if (!r || !(r.NanoCPUs || r.MemoryBytes || r.Pids)) return []
  return [
    ` ${title}:`,
    ...(r.NanoCPUs ? [`  CPU:\t\t${Number(r.NanoCPUs) / 1e9}`] : []),
    ...(r.MemoryBytes ? [`  Memory:\t${binarySize(r.MemoryBytes)}`] : []),
    ...(r.Pids ? [`  PIDs:\t\t${r.Pids}`] : []),
  ]
}
