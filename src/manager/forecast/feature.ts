import { Forecasts } from '#proto'
import { FORECAST, mustSurviveHost, SURVIVE_LABEL } from '../../common/forecast.js'
import { type Feature, forComponent, started } from '../feature/index.js'
import { requireManagers } from '../objects/index.js'
import { ForecastControl } from './forecast-control.js'
import { survivalProblems } from './problems.js'
import { SurvivalReconciler } from './reconciler.js'

/** `shoal node what-if` and the label shoal.survive (docs/internals/forecast.md). */
export const forecast: Feature<ForecastControl> = {
  admission: {
    requireManagers(view, spec) {
      if (mustSurviveHost(spec?.service?.annotations?.labels))
        requireManagers(view, FORECAST, `the label ${SURVIVE_LABEL}=host`)
    },
  },
  problems: [survivalProblems],
  api: { service: Forecasts, create: (modules) => new ForecastControl(modules) },
  startLoops: (modules, api) => started(new SurvivalReconciler(forComponent(modules, 'forecast'), api)),
}
