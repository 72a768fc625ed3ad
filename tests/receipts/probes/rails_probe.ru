# frozen_string_literal: true

# Adds the probe endpoint to the Rails example. tests/receipts/README.md describes it.
# `/unhandled` is the same endpoint without `rescue_from`, and `/live` uses ActionController::Live.
require "logger"
require "rails"
require "action_controller/railtie"

ActiveSupport.on_load(:before_initialize) do |application|
  application.config.middleware.use ActionDispatch::Cookies
  application.config.middleware.delete Receipts::Middleware if ENV["PROBE_WITHOUT_MIDDLEWARE"]
end

require_relative "../../../deploy/examples/receipts/rails/app"

class PaymentWithCallback < Payment
  attr_accessor :callback

  after_commit { callback.call }
end

# The message is the status of the response.
class Refusal < StandardError; end

class UnhandledController < ApplicationController
  include ActionController::Cookies

  MUTEX = Mutex.new

  def create
    value = perform_all(plan["actions"])
    respond(value) unless performed?
  end

  private

  def plan = @plan ||= JSON.parse(request.raw_post)
  def query(text) = Payment.connection.exec_query(text).rows.dig(0, 0)&.to_s
  def perform_all(actions) = actions.map { |action| perform(action) { perform_all(action["actions"]) } }.last

  def respond(value)
    cookies[:first] = "1"
    self.status = plan["status"]
    self.location = "/payments/1"
    return render json: { value: value } unless plan["stream"]

    self.response_body = ['{"value":', value.to_json, "}"].each
  end

  def perform(action, &inner)
    case action["do"]
    when "sql", "query" then query(action["text"])
    when "require" then raise Refusal, "402" unless query(action["text"])
    when "value" then action["value"]
    when "throw" then raise Refusal, action["status"].to_s
    when "sleep" then sleep action["milliseconds"] / 1000.0
    when "gate"
      File.write("#{action['file']}.reached", ".", mode: "a")
      sleep 0.01 until File.exist?(action["file"])
    when "transaction"
      Payment.transaction(requires_new: true, isolation: (:serializable if action["serializable"]), &inner)
    when "rollback" then raise ActiveRecord::Rollback
    when "once" then once(step: action["step"], &inner)
    when "catch" then suppress(StandardError, &inner)
    when "retry" then loop { suppress(ActiveRecord::TransactionRollbackError) { return yield } }
    when "mutex" then MUTEX.synchronize(&inner)
    # Only the tests of this stack use the remaining actions.
    when "joined" then Payment.transaction(&inner)
    when "not-joinable" then Payment.transaction(joinable: false, &inner)
    when "once-next" then once { next yield }
    when "once-return" then once { return yield }
    when "once-break" then once { break yield }
    when "once-throw" then catch(:halt) { once { throw :halt, yield } }
    when "transaction-return" then Payment.transaction { return yield }
    when "respond" then respond("early")
    when "not-found" then Payment.find(-1)
    when "cached-count" then Payment.where(reference: action["reference"]).count
    when "after-commit" then PaymentWithCallback.create!(reference: "callback", amount: 1, callback: inner).id
    when "reconnect" then Payment.connection.reconnect!.then { nil }
    when "keys"
      item, = once { [{ price: { "net" => BigDecimal("1.5") } }] }
      [item[:price][:net], item["price"]["net"]]
    else raise ArgumentError, "unknown action #{action['do']}"
    end
  end
end

class ProbesController < UnhandledController
  rescue_from StandardError do |error|
    logger.error(error.inspect)
    response.headers.clear
    render json: { value: "error" }, status: error.is_a?(Refusal) ? error.message.to_i : plan["error_status"]
  end
end

class LiveController < UnhandledController
  include ActionController::Live
end

class LookupFirstController < ApplicationController
  before_action { @payment = Payment.find(params[:id]) }

  def destroy
    Payment.transaction { once { @payment.destroy!.id } }
    head :no_content
  end
end

# The application has its own classes with the names of all constants in Receipts.
NAMES = Receipts.constants.each { |name| Object.const_set(name, Class.new) }

class NamesController < ApplicationController
  def create = render(json: NAMES.to_h { |name| [name, self.class.class_eval(name.to_s).name] })
end

Service.routes.draw do
  post "names", to: "names#create"
  resources :payments, only: %i[create destroy]
  resources :lookup_first, only: :destroy
  post "probe", to: "probes#create"
  post "unhandled", to: "unhandled#create"
  post "live", to: "live#create"
end

run Service
