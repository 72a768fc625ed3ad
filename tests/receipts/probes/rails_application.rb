# frozen_string_literal: true

# An application and its transactional tests. APPLICATION_ROOT is a folder that has receipts.rb in config/initializers.
require "logger"
require "rails"
require "action_controller/railtie"
require "active_record/railtie"

class Shop < Rails::Application
  config.load_defaults Rails::VERSION::STRING.to_f
  config.root = ENV.fetch("APPLICATION_ROOT")
  config.eager_load = false
  config.logger = Logger.new($stderr)
end

Shop.initialize!
Shop.routes.draw { resources :payments, only: %i[create update] }
Receipts.table = ENV.fetch("RECEIPTS_TABLE")

require "minitest/autorun"
ActiveSupport::TestCase.include ActiveRecord::TestFixtures

class Payment < ActiveRecord::Base; end

class PaymentsController < ActionController::Base
  include Receipts

  skip_forgery_protection
  rescue_from(Receipts::Error) { |error| render plain: error.message, status: 500 }

  def create
    id = Payment.transaction { once { Payment.create!(reference: "transactional", amount: 1).id } }
    render json: id, status: :created
  end

  def update = once { 1 }
end

class RequestTest < ActionDispatch::IntegrationTest
  def app = Shop

  test "a request without a key succeeds" do
    post "/payments"
    assert_response 201
  end

  test "two attempts pay once" do
    assert_difference "Payment.count", 1 do
      2.times { assert_equal 201, post("/payments", headers: { "Idempotency-Operation" => "a" * 32 }) }
    end
  end

  test "the transaction of the test does not hide a missing transaction" do
    put "/payments/1"
    assert_equal "once() requires a transaction", response.body
  end
end

class PaymentsControllerTest < ActionController::TestCase
  test "a controller test needs no middleware" do
    @routes = Shop.routes
    post :create
    assert_response 201
  end
end
