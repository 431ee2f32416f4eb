import type { Int64 } from '../../common/int64.js'
import { type Cli, type Command, cpus, Exit, forEach, whole } from '../command.js'
import { int64, size64, size64OrUnlimited } from '../int64-flags.js'
import { restartPolicy } from './create-options.js'

interface UpdateFlags {
  blkioWeight?: number
  cpuPeriod?: Int64
  cpuQuota?: Int64
  cpuRtPeriod?: Int64
  cpuRtRuntime?: Int64
  cpuShares?: Int64
  cpus?: number
  cpusetCpus?: string
  cpusetMems?: string
  memory?: Int64
  memoryReservation?: Int64
  memorySwap?: Int64
  pidsLimit?: Int64
  restart?: string
}

/** `update` changes only what is given. */
export function registerUpdate(parent: Command, cli: Cli): void {
  parent
    .command('update')
    .description('Update configuration of one or more containers')
    .argument('<container...>')
    .option('--blkio-weight <n>', 'block IO weight, between 10 and 1000', whole)
    .option('--cpu-period <us>', 'limit CPU CFS period', int64)
    .option('--cpu-quota <us>', 'limit CPU CFS quota', int64)
    .option('--cpu-rt-period <us>', 'limit CPU real-time period', int64)
    .option('--cpu-rt-runtime <us>', 'limit CPU real-time runtime', int64)
    .option('-c, --cpu-shares <n>', 'CPU shares (relative weight)', int64)
    .option('--cpus <n>', 'number of CPUs', cpus)
    .option('--cpuset-cpus <list>', 'CPUs in which to allow execution (0-3, 0,1)')
    .option('--cpuset-mems <list>', 'MEMs in which to allow execution (0-3, 0,1)')
    .option('-m, --memory <bytes>', 'memory limit', size64)
    .option('--memory-reservation <bytes>', 'memory soft limit', size64)
    .option(
      '--memory-swap <bytes>',
      'swap limit equal to memory plus swap: -1 to enable unlimited swap',
      size64OrUnlimited,
    )
    .option('--pids-limit <n>', 'tune container pids limit (set -1 for unlimited)', int64)
    .option('--restart <policy>', 'restart policy to apply when a container exits')
    .action(async (ids: string[], f: UpdateFlags) => {
      const given = {
        BlkioWeight: f.blkioWeight,
        CpuPeriod: f.cpuPeriod,
        CpuQuota: f.cpuQuota,
        CpuRealtimePeriod: f.cpuRtPeriod,
        CpuRealtimeRuntime: f.cpuRtRuntime,
        CpuShares: f.cpuShares,
        NanoCPUs: f.cpus === undefined ? undefined : Math.round(f.cpus * 1e9),
        CpusetCpus: f.cpusetCpus,
        CpusetMems: f.cpusetMems,
        Memory: f.memory,
        MemoryReservation: f.memoryReservation,
        MemorySwap: f.memorySwap,
        PidsLimit: f.pidsLimit,
        RestartPolicy: f.restart === undefined ? undefined : restartPolicy(f.restart),
      }
      const body = Object.fromEntries(Object.entries(given).filter(([, v]) => v !== undefined))
      if (Object.keys(body).length === 0)
        throw new Exit(1, 'you must provide one or more flags when using this command')
      const api = await cli.api()
      await forEach(cli, ids, async (id) => {
        const done = await api.post<{ Warnings?: string[] | null } | null>(
          `/containers/${encodeURIComponent(id)}/update`,
          { body },
        )
        for (const w of done?.Warnings ?? []) cli.err(`${w}\n`)
      })
    })
}
