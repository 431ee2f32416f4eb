import type { InspectedNodeJson } from '../../common/api/node.js'
import { binarySize } from '../format/units.js'
import { capital } from '../task-rows.js'

const timeText = (time: string): string => time.replace('T', ' ').replace(/Z$/, ' +0000 utc')

/** The output of `node inspect --pretty`, in docker's format. */
export function prettyNode(node: object): string {
  const n = node as InspectedNodeJson
  const d = n.Description
  const labels = (title: string, all: Record<string, string> | null | undefined): string[] => {
    const rows = Object.entries(all ?? {}).sort()
    return rows.length > 0 ? [title, ...rows.map(([k, v]) => ` - ${k}=${v}`)] : []
  }
  const plugins = (kind: string): string =>
    (d.Engine.Plugins ?? [])
      .filter((p) => p.Type === kind)
      .map((p) => p.Name)
      .join(', ')
  const out = [
    `ID:\t\t\t${n.ID}`,
    ...(n.Spec.Name ? [`Name:\t\t\t${n.Spec.Name}`] : []),
    ...labels('Labels:', n.Spec.Labels),
    `Hostname:              \t${d.Hostname}`,
    `Joined at:             \t${timeText(n.CreatedAt)}`,
    'Status:',
    ` State:\t\t\t${capital(n.Status.State)}`,
    ...(n.Status.Message ? [` Message:              \t${capital(n.Status.Message)}`] : []),
    ` Availability:         \t${capital(n.Spec.Availability)}`,
    ` Address:\t\t${n.Status.Addr}`,
  ]
  if (n.ManagerStatus)
    out.push(
      'Manager Status:',
      ` Address:\t\t${n.ManagerStatus.Addr}`,
      ` Raft Status:\t\t${capital(n.ManagerStatus.Reachability)}`,
      ` Leader:\t\t${n.ManagerStatus.Leader ? 'Yes' : 'No'}`,
    )
  if (n.Certificate)
    out.push(
      'Certificate:',
      ` Subject:\t\t${n.Certificate.Subject}`,
      ` Role:\t\t\t${capital(n.Certificate.Role)}`,
      ` Expires at:\t\t${timeText(n.Certificate.NotAfter)}`,
    )
  if (d.DataPath)
    out.push(
      'Data Path:',
      ` Mode:\t\t\t${d.DataPath}`,
      ` MTU:\t\t\t${d.DataPathMTU}`,
      ` Address:\t\t${d.DataPathAddr}`,
      ` Behind NAT:\t\t${d.BehindNAT ? 'Yes' : 'No'}`,
    )
  out.push(
    'Platform:',
    ` Operating System:\t${d.Platform.OS}`,
    ` Architecture:\t\t${d.Platform.Architecture}`,
    'Resources:',
    ` CPUs:\t\t\t${Number(d.Resources?.NanoCPUs ?? 0) / 1e9}`,
    ` Memory:\t\t${binarySize(d.Resources?.MemoryBytes ?? 0)}`,
    'Plugins:',
  )
  for (const [kind, title] of [
    ['Log', ' Log:\t\t'],
    ['Network', ' Network:\t\t'],
    ['Volume', ' Volume:\t\t'],
  ] as const)
    if (plugins(kind)) out.push(`${title}${plugins(kind)}`)
  out.push(`Engine Version:\t\t${d.Engine.EngineVersion}`, ...labels('Engine Labels:', d.Engine.Labels))
  if (d.TLSInfo?.TrustRoot)
    out.push(
      'TLS Info:',
      ' TrustRoot:',
      d.TLSInfo.TrustRoot,
      ` Issuer Subject:\t${d.TLSInfo.CertIssuerSubject ?? ''}`,
      ` Issuer Public Key:\t${d.TLSInfo.CertIssuerPublicKey ?? ''}`,
    )
  return `${out.join('\n')}\n`
}
