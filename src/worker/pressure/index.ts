export { PressureMonitor, withPressure } from './pressure-monitor.js'
