require_relative "config/environment"
require_relative "lib/shop"

use Rack::CommonLogger, $stdout
run Shop
