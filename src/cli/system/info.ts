import { stringifyJson } from '../../common/exact-json.js'
import { wireGuardPort } from '../../common/rules/data-path.js'
import type { Cli, Command } from '../command.js'
import { compile } from '../format/template.js'
import { binarySize } from '../format/units.js'
import { contextName } from '../host.js'

export function registerInfo(parent: Command, cli: Cli): void {
  parent
    .command('info')
    .description('Display system-wide information')
    .option('-f, --format <format>', 'format output using a custom template')
    .action(async (f: { format?: string }) => {
      const top = parent.parent ?? parent
      const Context = contextName(top.opts())
      const client = { Context, Debug: top.opts().debug === true }
      const info = await (await cli.api()).get<
        Record<string, unknown> & { Warnings?: string[] | null; Swarm: { Warnings?: string[] | null } }
      >('/info')
      const warnings = new Set([...(info.Warnings ?? []), ...(info.Swarm.Warnings ?? [])])
      if (f.format === 'json') cli.out(`${stringifyJson({ ...info, ClientInfo: client })}\n`)
      else if (f.format) cli.out(`${compile(f.format)({ ...info, ClientInfo: client })}\n`)
      else {
        cli.out(`Client:\n Context:    ${Context}\n Debug Mode: ${client.Debug}\n\n`)
        cli.out(
          `${compile(INFO)({ ...info, Memory: binarySize(Number(info.MemTotal)), WireGuardPort: wireGuardPortOf(info) })}\n\n`,
        )
        for (const w of warnings) cli.err(`${w}\n`)
      }
    })
}

/** The template for `shoal info`, with docker's order and words. */
export const INFO = `Server:
 Containers: {{.Containers}}
  Running: {{.ContainersRunning}}
  Paused: {{.ContainersPaused}}
  Stopped: {{.ContainersStopped}}
 Images: {{.Images}}
 Server Version: {{.ServerVersion}}
 Storage Driver: {{.Driver}}{{range .DriverStatus}}
  {{index . 0}}: {{index . 1}}{{end}}
 Logging Driver: {{.LoggingDriver}}
 Cgroup Driver: {{.CgroupDriver}}
 Cgroup Version: {{.CgroupVersion}}
 Plugins:
  Volume: {{join .Plugins.Volume " "}}
  Network: {{join .Plugins.Network " "}}
  Log: {{join .Plugins.Log " "}}{{if .CDISpecDirs}}
 CDI spec directories:{{range .CDISpecDirs}}
  {{.}}{{end}}{{end}}{{if .DiscoveredDevices}}
 Discovered Devices:{{range .DiscoveredDevices}}
  {{.Source}}: {{.ID}}{{end}}{{end}}
 Swarm: {{.Swarm.LocalNodeState}}{{if .Swarm.NodeID}}
  NodeID: {{.Swarm.NodeID}}{{if .Swarm.Error}}
  Error: {{.Swarm.Error}}{{end}}
  Is Manager: {{.Swarm.ControlAvailable}}{{if .Swarm.Cluster}}
  ClusterID: {{.Swarm.Cluster.ID}}
  Managers: {{.Swarm.Managers}}
  Nodes: {{.Swarm.Nodes}}
  Data Path Port: {{.Swarm.Cluster.DataPathPort}}{{if .WireGuardPort}}
  WireGuard Port: {{.WireGuardPort}}/udp, the only one that container traffic needs{{end}}
  Orchestration:
   Task History Retention Limit: {{.Swarm.Cluster.Spec.Orchestration.TaskHistoryRetentionLimit}}
  Raft:
   Snapshot Interval: {{.Swarm.Cluster.Spec.Raft.SnapshotInterval}}
   Number of Old Snapshots to Retain: {{.Swarm.Cluster.Spec.Raft.KeepOldSnapshots}}
   Heartbeat Tick: {{.Swarm.Cluster.Spec.Raft.HeartbeatTick}}
   Election Tick: {{.Swarm.Cluster.Spec.Raft.ElectionTick}}
  Autolock Managers: {{.Swarm.Cluster.Spec.EncryptionConfig.AutoLockManagers}}{{if .Swarm.Cluster.Spec.VolumeHomes}}
  Volume Homes: true{{end}}{{if .Swarm.Cluster.Spec.RebootSchedule}}
  Reboot Schedule: {{.Swarm.Cluster.Spec.RebootSchedule}}{{end}}{{if .Swarm.Cluster.Spec.AutoRebalance}}
  Auto Rebalance: true{{end}}{{if .Swarm.Cluster.Spec.DenyEgress}}
  Deny Egress:{{range .Swarm.Cluster.Spec.DenyEgress}} {{.}}{{end}}{{end}}{{if .Swarm.Cluster.Spec.LogRetentionSeconds}}
  Log Retention: {{.Swarm.Cluster.Spec.LogRetentionSeconds}} seconds{{end}}
  Root Rotation In Progress: {{.Swarm.Cluster.RootRotationInProgress}}{{end}}
  Node Address: {{.Swarm.NodeAddr}}{{if .Swarm.DataPath}}
  Data Path: {{.Swarm.DataPath}}
  Data Path MTU: {{.Swarm.DataPathMTU}}{{end}}{{if .Swarm.BehindNAT}}
  Behind NAT: true{{end}}{{if .Swarm.RemoteManagers}}
  Manager Addresses:{{range .Swarm.RemoteManagers}}
   {{.Addr}}{{end}}{{end}}{{end}}
 Runtimes:{{range $name, $r := .Runtimes}} {{$name}}{{end}}
 Default Runtime: {{.DefaultRuntime}}
{{if .InitBinary}} Init Binary: {{.InitBinary}}
{{end}} Security Options:{{range .SecurityOptions}}
  {{.}}{{end}}
 Kernel Version: {{.KernelVersion}}
 Operating System: {{.OperatingSystem}}
 OSType: {{.OSType}}
 Architecture: {{.Architecture}}
 CPUs: {{.NCPU}}
 Total Memory: {{.Memory}}
 Name: {{.Name}}
 ID: {{.ID}}
 Shoal Root Dir: {{.DockerRootDir}}
 Debug Mode: {{.Debug}}{{if .HttpProxy}}
 HTTP Proxy: {{.HttpProxy}}{{end}}{{if .HttpsProxy}}
 HTTPS Proxy: {{.HttpsProxy}}{{end}}{{if .NoProxy}}
 No Proxy: {{.NoProxy}}{{end}}
 Experimental: {{.ExperimentalBuild}}{{if .Labels}}
 Labels:{{range .Labels}}
  {{.}}{{end}}{{end}}{{if .RegistryConfig}}
 Insecure Registries:{{range $name, $r := .RegistryConfig.IndexConfigs}}{{if not $r.Secure}}
  {{$name}}{{end}}{{end}}{{range .RegistryConfig.InsecureRegistryCIDRs}}
  {{.}}{{end}}{{if .RegistryConfig.Mirrors}}
 Registry Mirrors:{{range .RegistryConfig.Mirrors}}
  {{.}}{{end}}{{end}}{{end}}
 Live Restore Enabled: {{.LiveRestoreEnabled}}{{if .OverlayFastPath}}
 Overlay Fast Path: {{.OverlayFastPath}}{{end}}{{if .DefaultAddressPools}}
 Default Address Pools:{{range .DefaultAddressPools}}
   Base: {{.Base}}, Size: {{.Size}}{{end}}{{end}}`

/** 0 without the WireGuard data path, and on a worker, which does not receive the cluster's settings. */
function wireGuardPortOf({ Swarm }: { readonly Swarm?: unknown }): number {
  const { DataPath, Cluster } = (Swarm ?? {}) as { DataPath?: string; Cluster?: { DataPathPort: number } }
  return DataPath === 'wireguard' && Cluster ? wireGuardPort(Cluster.DataPathPort) : 0
}
