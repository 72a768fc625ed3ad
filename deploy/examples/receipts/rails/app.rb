# frozen_string_literal: true

# A payment service with receipts, on PostgreSQL. See ../README.md.
require "logger"
require "rails"
require "action_controller/railtie"
require "active_record/railtie"

Rails.env = "production"

class Service < Rails::Application
  config.load_defaults Rails::VERSION::STRING.to_f
  config.root = __dir__
  config.api_only = true
  config.cache_classes = true
  config.eager_load = true
  config.hosts.clear
  config.logger = Logger.new($stderr)
  config.log_level = :warn
  config.cache_store = :null_store
  config.secret_key_base = SecureRandom.hex(64) # This service signs nothing.
end

require_relative "receipts"
Receipts.table = ENV.fetch("RECEIPTS_TABLE", Receipts.table)
Receipts.idle_seconds = Integer(ENV.fetch("IDLE_TRANSACTION_SECONDS", Receipts.idle_seconds))

Service.initialize!
Service.routes.draw { resources :payments, only: %i[create destroy] }

class Payment < ActiveRecord::Base
  validates :reference, presence: true
  validates :amount, numericality: { only_integer: true }
end

class ApplicationController < ActionController::API
  AUTHORIZATION = "Bearer #{ENV.fetch('API_TOKEN')}"

  include Receipts

  before_action :authenticate

  private

  def authenticate
    return if ActiveSupport::SecurityUtils.secure_compare(request.authorization.to_s, AUTHORIZATION)

    render json: { error: "invalid token" }, status: :unauthorized
  end
end

class PaymentsController < ApplicationController
  def create
    reference, amount = params.require(%i[reference amount])
    payment = Payment.transaction do
      once { Payment.create!(reference: reference, amount: amount).slice(:id) }
    end
    render json: payment, status: :created
  rescue ActionController::ParameterMissing, ActiveRecord::RecordInvalid
    render json: { error: "reference and amount are required" }, status: 422
  end

  # The lookup is inside the block. In a `before_action`, it would respond to the retry of a deletion with 404.
  def destroy
    Payment.transaction do
      once { Payment.find(params[:id]).destroy!.id }
    end
    head :no_content
  end
end

if $PROGRAM_NAME == __FILE__
  case ARGV
  when ["init"]
    ActiveRecord::Schema.define do
      Receipts.create_table(self)
      create_table :payments, if_not_exists: true do |table|
        table.text :reference, null: false
        table.integer :amount, null: false
      end
    end
  when ["prune"]
    Receipts.prune(30.days)
  else
    abort "usage: app.rb init|prune"
  end
end
