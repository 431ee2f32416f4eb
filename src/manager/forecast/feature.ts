import { Forecasts } from '#proto'
import { type Feature, forComponent, started } from '../feature/index.js'
import { ForecastControl } from './forecast-control.js'
import { survivalProblems } from './problems.js'
import { SurvivalReconciler } from './reconciler.js'

/** `shoal node what-if` and the label shoal.survive (docs/internals/forecast.md). */
export const forecast: Feature<ForecastControl> = {
  problems: [survivalProblems],
  api: { service: Forecasts, create: (modules) => new ForecastControl(modules) },
  startLoops: (modules, api) => started(new SurvivalReconciler(forComponent(modules, 'forecast'), api)),
}
