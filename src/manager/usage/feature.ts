import { Usage } from '#proto'
import { admitAutoscale, autoscaleProblems } from '../autoscale/index.js'
import type { Feature } from '../feature/index.js'
import { pressureProblems } from './pressure-problems.js'
import { UsageService } from './usage-service.js'

/** The tasks' resource usage, and autoscaling by it. */
export const usage: Feature<UsageService> = {
  admission: { mutateService: admitAutoscale },
  problems: [autoscaleProblems, pressureProblems],
  api: { service: Usage, create: (modules) => new UsageService(modules) },
  startLoops: (_, service) => [service.startAutoscaler()],
}
