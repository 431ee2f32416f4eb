export { UsageService } from './usage-service.js'
