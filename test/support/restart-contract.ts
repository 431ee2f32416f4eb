// What a daemon reports of a volume after a reboot, and in which order. A real daemon and the simulated one have to agree.
import type { NodeDescription } from '#proto'

/**
 * The reports, in their order. The managers may not store one that the next follows at once, so a real daemon shows some
 * of them. The simulated one has to show all, or a race with an incomplete report could not occur there.
 */
export const REPORTS_AFTER_REBOOT = ['volume with its size, no points', 'volume with its size, all points']

/** The volume of `rebootStackFile`, in the stack `reboot`. */
export const REBOOT_VOLUME = 'reboot_db'

/** Returns a stack file. A deploy of a second release gives its volume a restore point. */
export const rebootStackFile = (image: string, release: number): string =>
  JSON.stringify({
    services: {
      app: {
        image,
        entrypoint: ['sh', '-c', 'exec sleep 1d'],
        stop_signal: 'KILL',
        environment: { RELEASE: `${release}` },
        volumes: ['db:/db'],
        deploy: { update_config: { monitor: '1s' } },
      },
    },
    volumes: { db: { labels: { 'shoal.size': '256M', 'shoal.restore-points': '1d' } } },
  })

/** Returns the distinct reports of the new daemon, from a node's stored descriptions before and after its reboot. */
export function reportsAfterReboot(before: NodeDescription, after: readonly NodeDescription[]): string[] {
  const volumeOf = ({ volumes }: NodeDescription) => volumes.find(({ name }) => name === REBOOT_VOLUME)
  const pointsOf = ({ restorePoints }: NodeDescription): string[] =>
    restorePoints.find(({ copyId }) => copyId === volumeOf(before)?.id)?.points.map(({ id }) => id) ?? []
  if (pointsOf(before).length === 0) throw new Error(`${REBOOT_VOLUME} had no restore point before the reboot`)
  const reportOf = (description: NodeDescription): string => {
    const volume = volumeOf(description)
    const kept = pointsOf(before).filter((id) => pointsOf(description).includes(id))
    const points = kept.length === pointsOf(before).length ? 'all' : kept.length > 0 ? 'some' : 'no'
    return volume ? `volume ${volume.size?.sizeBytes ? 'with' : 'without'} its size, ${points} points` : 'no volume'
  }
  const reports = after.map(reportOf).filter((report, i, all) => report !== all[i - 1])
  // The node keeps its description until the new daemon has connected.
  return reports.length > 1 && reports[0] === reportOf(before) ? reports.slice(1) : reports
}
